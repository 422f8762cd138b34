//! Serde support for [`Config`], with the keys and units of the agent's configuration file.

use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::parameters::with_parameters;
use super::{Config, Schedule, Spreading};
use crate::util::value::{self, InvalidValue};

/// A value as it is written in a file.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a number or a string")]
enum Scalar {
    Integer(u64),
    Float(f64),
    Text(String),
}

impl Scalar {
    fn into_text(self) -> String {
        match self {
            Scalar::Integer(number) => number.to_string(),
            Scalar::Float(number) => number.to_string(),
            Scalar::Text(text) => text,
        }
    }
}

/// The type of a field of [`Config`].
trait Parameter {
    fn write(self) -> Scalar;
}

impl Parameter for Duration {
    fn write(self) -> Scalar {
        Scalar::Text(humantime::format_duration(self).to_string())
    }
}

impl Parameter for f64 {
    fn write(self) -> Scalar {
        Scalar::Float(self)
    }
}

impl Parameter for u32 {
    fn write(self) -> Scalar {
        Scalar::Integer(self.into())
    }
}

impl Parameter for usize {
    fn write(self) -> Scalar {
        Scalar::Integer(self as u64)
    }
}

impl Parameter for Schedule {
    fn write(self) -> Scalar {
        Scalar::Text(self.as_str().into())
    }
}

impl Parameter for Spreading {
    fn write(self) -> Scalar {
        Scalar::Text(match self {
            Spreading::Prompt => "prompt".into(),
            Spreading::Infection => "infection".into(),
        })
    }
}

fn preset(profile: &str) -> Result<Config, InvalidValue> {
    match value::normalize_word(profile).as_str() {
        "local" => Ok(Config::local()),
        "lan" => Ok(Config::lan()),
        "wan" => Ok(Config::wan()),
        _ => Err(InvalidValue::new("profile", profile, "local, lan or wan")),
    }
}

macro_rules! impl_serde {
    ($($field:ident: $parser:ident $(=> $heading:ident, $name:literal, $help:literal)?;)*) => {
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
                let profile = written.profile.as_deref().unwrap_or("lan");
                let mut config = preset(profile).map_err(D::Error::custom)?;
                $(if let Some(scalar) = written.$field {
                    config.$field = value::$parser(&scalar.into_text())
                        .map_err(|error| D::Error::custom(error.named(stringify!($field))))?;
                })*
                config.check().map_err(D::Error::custom)?;
                Ok(config)
            }
        }
    };
}

with_parameters!(impl_serde);
