//! Limits of the admin calls, the sign-in and the metrics.

use std::time::Duration;

/// Pages of metrics that are written at the same time. Other scrapes wait.
pub const SCRAPES_MAX: usize = 4;
/// Largest request body, in bytes: a message of 4 MiB as base64, and its other fields.
pub const BODY_BYTES_MAX: usize = 8 << 20;
/// Largest login request, in bytes. The limit is low because anyone can send a login.
pub const LOGIN_BYTES_MAX: usize = 4 << 10;
/// Largest request of a sign-in at an identity provider, in bytes. Some providers have codes of several KiB.
pub const SIGN_IN_BYTES_MAX: usize = 16 << 10;
/// Time for a person to sign in at the provider.
pub const SIGN_IN_TIME_MAX: Duration = Duration::from_secs(10 * 60);
/// Longest address of the page that opens after a sign-in.
pub const SIGN_IN_PAGE_BYTES_MAX: usize = 1 << 10;
/// Room for a person's groups in the cookie of a session. Browsers keep cookies of up to 4 KiB, and base64 adds a third.
pub const SESSION_GROUPS_BYTES_MAX: usize = 2 << 10;
/// Longest name of a person. OpenID Connect has the same limit for the subject.
pub const PERSON_NAME_BYTES_MAX: usize = 255;
/// Longest origin of the console in the start of a sign-in: a scheme, the longest host name, and a port.
pub const SIGN_IN_ORIGIN_BYTES_MAX: usize = 272;
/// Sign-ins that call the provider at the same time. Anyone can cause such a call.
pub const PROVIDER_CALLS_MAX: usize = 16;
/// The share of one address in these.
pub const PROVIDER_CALLS_PER_ADDRESS_MAX: usize = 8;
/// The share of one client, of which a proxy has many.
pub const PROVIDER_CALLS_PER_CLIENT_MAX: usize = 4;
/// Sign-ins of one client that call the provider or wait for their turn.
pub const SIGN_INS_PER_CLIENT_MAX: usize = 32;
/// Time limit of a call to the provider, and of the wait for a turn.
pub const PROVIDER_CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Age up to which the provider's metadata serves the start of a sign-in. It is short, so that a provider that is down is reported.
pub const PROVIDER_METADATA_AGE_MAX: Duration = Duration::from_secs(2);
/// Largest answer of the provider.
pub const PROVIDER_ANSWER_BYTES_MAX: usize = 512 << 10;
/// Longest text of the provider in an error.
pub const PROVIDER_TEXT_CHARS_MAX: usize = 200;
/// Largest difference between the clocks of the provider and a node.
pub const PROVIDER_CLOCK_ERROR_MAX: Duration = Duration::from_secs(60);
/// Events that are queued for a slow reader. When the queue is full, the stream waits.
pub const EVENTS_QUEUED_MAX: usize = 4;
/// Maximum number of label sets of one metric. Further ones are summed under `other`.
pub const SERIES_MAX: usize = 4_096;
