//! A duration in a request, such as `"30s"`. A bare number is refused: seconds and milliseconds are equally likely to be meant.

use std::fmt;
use std::time::Duration;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};
use wire::values::parse_duration;

/// A duration that was written with its unit.
#[derive(Clone, Copy, Debug)]
pub struct WithUnit(pub Duration);

impl<'de> Deserialize<'de> for WithUnit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<WithUnit, D::Error> {
        deserializer.deserialize_str(Text)
    }
}

struct Text;

impl Visitor<'_> for Text {
    type Value = WithUnit;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a duration with its unit, such as \"30s\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<WithUnit, E> {
        parse_duration(text).map(WithUnit).map_err(E::custom)
    }
}
