//! Bounds of the command line.

/// Longest name of a profile.
pub const PROFILE_NAME_BYTES_MAX: usize = 64;
