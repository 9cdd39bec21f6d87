//! Finds a bucket by its address, and connects to it.

use std::sync::Arc;
use std::time::Duration;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::path::Path;
use thiserror::Error;

/// The start of a bucket's address.
pub const S3_SCHEME: &str = "s3://";

/// `AWS_READ_TIMEOUT`: the time between two bytes of an answer. For the first byte it starts with the request.
pub(crate) const SILENCE_KEY: AmazonS3ConfigKey = AmazonS3ConfigKey::Client(ClientConfigKey::ReadTimeout);
/// `AWS_TIMEOUT`: the time for a request and its answer.
pub(crate) const WHOLE_KEY: AmazonS3ConfigKey = AmazonS3ConfigKey::Client(ClientConfigKey::Timeout);

/// Why an address leads to no bucket.
#[derive(Debug, Error)]
pub enum AddressError {
    /// Nothing follows the scheme, or only a prefix.
    #[error("{0} has no bucket name")]
    NoBucket(String),
    /// The prefix is invalid, or a setting in the environment.
    #[error("{0}: {1}")]
    Invalid(String, object_store::Error),
}

/// Calls `open` with the settings for `s3://BUCKET/PREFIX`, and the prefix. Endpoint, region and keys come from the usual
/// environment variables: `AWS_ENDPOINT_URL`, `AWS_REGION`, `AWS_ACCESS_KEY_ID`, ...
pub(crate) fn at<T>(
    address: &str,
    open: impl FnOnce(AmazonS3Builder, Path) -> object_store::Result<T>,
) -> Result<T, AddressError> {
    let invalid = |error: object_store::Error| AddressError::Invalid(address.to_owned(), error);
    let rest = address.strip_prefix(S3_SCHEME).unwrap_or(address);
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if bucket.is_empty() {
        return Err(AddressError::NoBucket(address.to_owned()));
    }
    let prefix = Path::parse(prefix.trim_end_matches('/')).map_err(|error| invalid(error.into()))?;
    let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
    // An explicit http:// endpoint allows connections without TLS.
    let plain = [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint]
        .iter()
        .filter_map(|key| builder.get_config_value(key))
        .any(|endpoint| endpoint.starts_with("http://"));
    open(if plain { builder.with_allow_http(true) } else { builder }, prefix).map_err(invalid)
}

/// The objects below a prefix of a bucket.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) prefix: Path,
    /// The client for requests with small bodies. Their answers must not pause.
    pub(crate) reads: AmazonS3,
    /// The client for uploads, whose answers come after all bytes were sent.
    pub(crate) writes: AmazonS3,
}

impl Clients {
    /// Sends no request yet.
    pub(crate) fn new(
        reads: AmazonS3Builder,
        writes: AmazonS3Builder,
        prefix: Path,
    ) -> object_store::Result<Clients> {
        // The client's TLS uses the crypto provider of the process.
        let _ = credentials::crypto::provider().install_default();
        // Not every server can delete several objects at once, and that is how the client deletes one.
        let reads = reads.with_disable_bulk_delete(true).build()?;
        let writes = with_checksum(writes).with_credentials(Arc::clone(reads.credentials())).build()?;
        Ok(Clients { prefix, reads, writes })
    }

    pub(crate) fn path(&self, name: &str) -> Path {
        let parts = name.split('/').filter(|part| !part.is_empty());
        parts.fold(self.prefix.clone(), |path, part| path.join(part))
    }

    /// The name of an object, without the prefix.
    pub(crate) fn name(&self, path: &Path) -> Option<String> {
        let parts = path.prefix_match(&self.prefix)?;
        Some(parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/"))
    }
}

/// A bucket that locks its objects rejects uploads without a checksum. SHA-256 is computed anyway, for the signature.
pub(crate) fn with_checksum(builder: AmazonS3Builder) -> AmazonS3Builder {
    unless_set(builder, AmazonS3ConfigKey::Checksum, "sha256")
}

/// Sets a value, unless the environment has changed it.
pub(crate) fn unless_set(builder: AmazonS3Builder, key: AmazonS3ConfigKey, value: &str) -> AmazonS3Builder {
    match builder.get_config_value(&key) == AmazonS3Builder::new().get_config_value(&key) {
        true => builder.with_config(key, value),
        false => builder,
    }
}

/// A time as the value of a setting.
pub(crate) fn seconds(time: Duration) -> String {
    format!("{}s", time.as_secs())
}
