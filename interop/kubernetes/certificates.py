"""Creates certificates with openssl."""

import pathlib

from commands import run


def create(stem: pathlib.Path, subject: str, *options: object) -> tuple[pathlib.Path, pathlib.Path]:
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", 2,
        "-subj", subject, "-out", certificate, "-keyout", key, *options)
    return certificate, key


class Authority:
    def __init__(self, stem: pathlib.Path) -> None:
        self.certificate, self.key = create(stem, f"/CN={stem.name}")

    def issue(self, name: str, alternative_names: str, organization: str = "bench") -> tuple[pathlib.Path, pathlib.Path]:
        """Returns a certificate for servers and clients, and its key."""
        return create(self.key.with_name(name), f"/O={organization}/CN={name}", "-CA", self.certificate, "-CAkey", self.key,
                      "-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth",
                      "-addext", f"subjectAltName={alternative_names}")
