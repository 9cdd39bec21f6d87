//! The pauses between the attempts of a consumer group, in the form of RocketMQ and its tools.

use machine::limits::{RETRY_LEVELS_MAX, RETRY_PAUSE_MS_MAX};
use machine::settings::RetryPolicy;
use proto::admin;
use serde::{Deserialize, Serialize};

use crate::commands::Refusal;

const CUSTOMIZED: &str = "CUSTOMIZED";
const EXPONENTIAL: &str = "EXPONENTIAL";

/// A policy. Times are in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Policy {
    #[serde(skip_serializing_if = "Option::is_none")]
    customized_retry_policy: Option<Customized>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exponential_retry_policy: Option<Exponential>,
    r#type: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Customized {
    next: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Exponential {
    initial: u64,
    max: u64,
    multiplier: f64,
}

impl Default for Exponential {
    fn default() -> Exponential {
        Exponential { initial: 5_000, max: 7_200_000, multiplier: 2.0 }
    }
}

impl Policy {
    pub(crate) fn of(policy: &RetryPolicy) -> Policy {
        match *policy {
            RetryPolicy::Levels(ref levels) => Policy {
                customized_retry_policy: Some(Customized { next: levels.clone() }),
                r#type: CUSTOMIZED.to_owned(),
                ..Policy::default()
            },
            RetryPolicy::Exponential { initial_ms: initial, max_ms: max, multiplier_percent } => Policy {
                exponential_retry_policy: Some(Exponential {
                    initial,
                    max,
                    multiplier: f64::from(multiplier_percent) / 100.0,
                }),
                r#type: EXPONENTIAL.to_owned(),
                ..Policy::default()
            },
        }
    }

    /// The nearest policy that this cluster accepts, for a mirror. `None` if it names no pauses.
    pub(crate) fn within_limits(self) -> Option<RetryPolicy> {
        let admin::RetryPolicy { levels_ms, exponential } = self.asked().ok()??;
        let pause = |ms: u64| ms.min(RETRY_PAUSE_MS_MAX);
        let Some(admin::ExponentialRetry { initial_ms, max_ms, multiplier_percent }) = exponential else {
            return Some(RetryPolicy::Levels(
                levels_ms.into_iter().take(RETRY_LEVELS_MAX).map(pause).collect(),
            ));
        };
        let policy = RetryPolicy::Exponential { initial_ms, max_ms: pause(max_ms), multiplier_percent };
        if policy.check().is_ok() {
            return Some(policy);
        }
        // A list can also hold the pauses of an unusual start or factor.
        let pauses = (1..=RETRY_LEVELS_MAX as u16).map(|attempt| policy.pause_ms(attempt));
        Some(RetryPolicy::Levels(pauses.collect()))
    }

    /// The policy for the admin service. `None` if the tool names no pauses, as it does without the option.
    pub(crate) fn asked(self) -> Result<Option<admin::RetryPolicy>, Refusal> {
        match self.r#type.as_str() {
            CUSTOMIZED | "" => {
                let levels = self.customized_retry_policy.map(|it| it.next).filter(|next| !next.is_empty());
                Ok(levels.map(|levels_ms| admin::RetryPolicy { levels_ms, exponential: None }))
            }
            EXPONENTIAL => {
                let Exponential { initial, max, multiplier } =
                    self.exponential_retry_policy.unwrap_or_default();
                let multiplier_percent = (multiplier * 100.0).round() as u32;
                let exponential =
                    admin::ExponentialRetry { initial_ms: initial, max_ms: max, multiplier_percent };
                Ok(Some(admin::RetryPolicy { levels_ms: Vec::new(), exponential: Some(exponential) }))
            }
            other => Err(Refusal::parameter(format!(
                "the retry policy is {other}; it must be {CUSTOMIZED} or {EXPONENTIAL}"
            ))),
        }
    }
}
