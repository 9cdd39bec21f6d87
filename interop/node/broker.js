// The configuration for connecting to the broker, with the credentials in the environment, if there are any.
'use strict';

const { INTEROP_ACCESS_KEY: accessKey, INTEROP_SECRET_KEY: accessSecret } = process.env;

module.exports = endpoint => ({
  endpoints: endpoint,
  namespace: '',
  // gRPC trusts the authorities in the file that GRPC_DEFAULT_SSL_ROOTS_FILE_PATH names.
  sslEnabled: Boolean(process.env.INTEROP_TLS),
  ...(accessKey && { sessionCredentials: { accessKey, accessSecret } }),
});
