//! Serde support for [`Config`], with the keys and units of the agent's configuration file.

use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Config, Schedule, Spreading};

/// A value as it is written in a file.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a number or a string")]
enum Scalar {
    Integer(u64),
    Float(f64),
    Text(String),
}

impl Scalar {
    fn parse<T: Parameter, E: Error>(self, key: &str) -> Result<T, E> {
        let text = match self {
            Scalar::Integer(number) => number.to_string(),
            Scalar::Float(number) => number.to_string(),
            Scalar::Text(text) => text,
        };
        T::parse(text.trim()).ok_or_else(|| invalid(key, &text, T::EXPECTED))
    }
}

fn invalid<E: Error>(key: &str, text: &str, expected: &str) -> E {
    E::custom(format!("invalid {key} {text:?}: expected {expected}"))
}

/// The type of a field of [`Config`].
trait Parameter: Sized {
    const EXPECTED: &str;
    fn parse(text: &str) -> Option<Self>;
    fn write(self) -> Scalar;
}

impl Parameter for Duration {
    const EXPECTED: &str = "a number with a unit, such as 500ms or 5s";

    fn parse(text: &str) -> Option<Self> {
        humantime::parse_duration(text).ok()
    }

    fn write(self) -> Scalar {
        Scalar::Text(humantime::format_duration(self).to_string())
    }
}

impl Parameter for f64 {
    const EXPECTED: &str = "a decimal, such as 4 or 9.4";

    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn write(self) -> Scalar {
        Scalar::Float(self)
    }
}

impl Parameter for u32 {
    const EXPECTED: &str = "an integer or a size below 4GiB, such as 3 or 64KiB";

    fn parse(text: &str) -> Option<Self> {
        // Only a size with a unit may have a fraction.
        if text.ends_with(|last: char| last.is_ascii_digit()) {
            return text.parse().ok();
        }
        let size = parse_size::parse_size(text.trim_end_matches("/s"));
        size.ok()?.try_into().ok()
    }

    fn write(self) -> Scalar {
        Scalar::Integer(self.into())
    }
}

impl Parameter for usize {
    const EXPECTED: &str = u32::EXPECTED;

    fn parse(text: &str) -> Option<Self> {
        u32::parse(text)?.try_into().ok()
    }

    fn write(self) -> Scalar {
        Scalar::Integer(self as u64)
    }
}

impl Parameter for Schedule {
    const EXPECTED: &str = "slots or round-robin";

    fn parse(text: &str) -> Option<Self> {
        Schedule::from_word(&text.to_ascii_lowercase().replace('_', "-"))
    }

    fn write(self) -> Scalar {
        Scalar::Text(self.as_str().into())
    }
}

impl Parameter for Spreading {
    const EXPECTED: &str = "prompt or infection";

    fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "prompt" => Some(Spreading::Prompt),
            "infection" => Some(Spreading::Infection),
            _ => None,
        }
    }

    fn write(self) -> Scalar {
        Scalar::Text(match self {
            Spreading::Prompt => "prompt".into(),
            Spreading::Infection => "infection".into(),
        })
    }
}

fn preset<E: Error>(profile: &str) -> Result<Config, E> {
    match profile.trim().to_ascii_lowercase().as_str() {
        "local" => Ok(Config::local()),
        "lan" => Ok(Config::lan()),
        "wan" => Ok(Config::wan()),
        _ => Err(invalid("profile", profile, "local, lan or wan")),
    }
}

macro_rules! fields {
    ($($field:ident)*) => {
        #[derive(Serialize, Deserialize)]
        #[serde(rename = "Config", deny_unknown_fields)]
        struct Written {
            #[serde(skip_serializing)]
            profile: Option<String>,
            $($field: Option<Scalar>,)*
        }

        /// Writes every parameter, with durations such as `"5s"`.
        impl Serialize for Config {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let Config { $($field),* } = *self;
                Written { profile: None, $($field: Some($field.write())),* }.serialize(serializer)
            }
        }

        /// Starts from the preset named by `profile`, applies the parameters that are present and
        /// [checks](Config::check) the result. Needs a self-describing format, such as TOML or
        /// JSON. Unknown keys are errors, except under `#[serde(flatten)]`.
        impl<'de> Deserialize<'de> for Config {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let written = Written::deserialize(deserializer)?;
                let mut config = preset::<D::Error>(written.profile.as_deref().unwrap_or("lan"))?;
                $(if let Some(value) = written.$field {
                    config.$field = value.parse::<_, D::Error>(stringify!($field))?;
                })*
                config.check().map_err(D::Error::custom)?;
                Ok(config)
            }
        }
    };
}

fields! {
    schedule spreading probe_period pause_tolerance pause_tolerance_factor_max ack_timeout
    relay_timeout relays late_threshold phi_suspect phi_late phi_dead push_delay push_window
    push_gap push_rate push_burst event_rate event_burst event_retention event_link event_patience
    quiet mismatch_timeout datagram_bytes_max heartbeats_per_message heal_hold join_retry
    dead_retention
}
