//! Reads a node's settings from the host program's configuration.

use std::collections::BTreeMap;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use zeroize::Zeroizing;

use super::Builder;
use crate::member::{Key, Tags};
use crate::protocol::Config;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    name: Option<String>,
    cluster: Option<String>,
    bind: Option<String>,
    advertise: Option<String>,
    join: Vec<String>,
    tags: Tags,
    services: BTreeMap<String, u16>,
    keys: Vec<Key>,
    insecure: bool,
    protocol: Config,
}

/// Reads the optional keys `name`, `cluster`, `bind`, `advertise`, `join` (a list), `tags` (a map),
/// `services` (a map of names to ports), `keys` (a list), `insecure` and `protocol` (a [`Config`]).
impl<'de> Deserialize<'de> for Builder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let settings = Settings::deserialize(deserializer)?;
        let mut builder = Builder::new()
            .join(settings.join)
            .insecure(settings.insecure)
            .config(settings.protocol);
        if let Some(name) = settings.name {
            builder = builder.name(name);
        }
        if let Some(cluster) = settings.cluster {
            builder = builder.cluster(cluster);
        }
        if let Some(address) = settings.bind {
            builder = builder.bind_spec(address.parse().map_err(D::Error::custom)?);
        }
        if let Some(address) = settings.advertise {
            builder = builder.advertise_spec(address.parse().map_err(D::Error::custom)?);
        }
        for (key, value) in settings.tags {
            builder = builder.tag(key, value);
        }
        for (name, port) in settings.services {
            builder = builder.service(name, port);
        }
        Ok(settings.keys.into_iter().fold(builder, Builder::key))
    }
}

/// Reads base64. There is no `Serialize`, so that a key cannot be written out by accident.
impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Zeroizing::<String>::deserialize(deserializer)?;
        text.parse()
            .map_err(|error| D::Error::custom(format!("the key {error}")))
    }
}
