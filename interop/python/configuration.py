"""The configuration for connecting to the broker."""

import os

from rocketmq import ClientConfiguration, Credentials

# gRPC trusts the authorities in the file that GRPC_DEFAULT_SSL_ROOTS_FILE_PATH names.
TLS = bool(os.environ.get("INTEROP_TLS"))


def configuration(options, **settings):
    """Uses the credentials in the environment, if there are any."""
    key, secret = os.environ.get("INTEROP_ACCESS_KEY", ""), os.environ.get("INTEROP_SECRET_KEY", "")
    return ClientConfiguration(options.endpoint, Credentials(key, secret) if key else Credentials(), **settings)
