"""Creates certificates with openssl."""

import pathlib

from .commands import run

FOR_SERVERS, FOR_BOTH = "serverAuth", "serverAuth,clientAuth"


def create(stem: pathlib.Path, subject: str, *options: object) -> tuple[pathlib.Path, pathlib.Path]:
    """Returns a certificate and its key. Without options it signs itself."""
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", 2,
        "-subj", subject, "-out", certificate, "-keyout", key, *options)
    return certificate, key


def of_host(alternative_names: str) -> list[str]:
    """The options for a certificate that is no authority."""
    return ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={alternative_names}"]


class Authority:
    def __init__(self, stem: pathlib.Path) -> None:
        # Python refuses an authority without a key usage.
        self.certificate, self.key = create(stem, f"/CN={stem.name}", "-addext", "keyUsage=critical,keyCertSign,cRLSign")

    def issue(self, name: str, alternative_names: str, organization: str = "bench",
              usages: str = FOR_BOTH) -> tuple[pathlib.Path, pathlib.Path]:
        """Returns a certificate and its key."""
        return create(self.key.with_name(name), f"/O={organization}/CN={name}", "-CA", self.certificate, "-CAkey", self.key,
                      "-addext", f"extendedKeyUsage={usages}", *of_host(alternative_names))
