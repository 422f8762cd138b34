//! Parsing of tags and services.

use super::{Text, invalid};
use crate::member::metadata::tags::{is_tag_key, split_tag};
use crate::member::{Attribute, INSTANCES_MAX, NodeName, Service, Tags};

/// Warns of a tag such as `zone=a,rack=7`, which looks like two tags but is one.
pub(crate) fn tag_list_warning(text: &str) -> Option<String> {
    let (key, value) = split_tag(text);
    let (_, rest) = value.split_once([',', ';', ' '])?;
    rest.contains('=').then(|| {
        format!("{key:?} is one tag with the value {value:?}; specify multiple tags separately")
    })
}

/// Adds `KEY[=VALUE]` to `tags`.
pub(crate) fn add_tag(tags: &mut Tags, text: &str) -> Result<(), String> {
    let (key, value) = split_tag(text);
    // `zone:a` is more likely a mistake for `zone=a` than a key without a value.
    if !is_tag_key(key) || (key == text && key.contains([':', ','])) {
        let expected = "KEY or KEY=VALUE, with a key of 1-512 bytes without spaces";
        return Err(invalid("tag", text, expected));
    }
    if Attribute::is_reserved(key) {
        return Err(format!("tag {key:?} is reserved; choose another key"));
    }
    match tags.insert(key.into(), value.into()) {
        Some(_) => Err(format!("duplicate tag {key:?}; set it only once")),
        None => Ok(()),
    }
}

/// Adds comma-separated `NAME=PORT` items to `services`, which stay sorted by name.
pub(crate) fn add_services(services: &mut Vec<Service>, text: &str) -> Result<(), String> {
    for item in text.split(',') {
        let service = service(item)?;
        if services.contains(&service) {
            return Err(format!("duplicate service {item:?}; set it only once"));
        }
        if services.len() == INSTANCES_MAX {
            return Err(format!(
                "more than {INSTANCES_MAX} service instances; remove some"
            ));
        }
        let position = services.partition_point(|other| other.name <= service.name);
        services.insert(position, service);
    }
    Ok(())
}

fn service(text: &str) -> Result<Service, String> {
    let error = || {
        invalid(
            "service",
            text,
            "NAME=PORT with a port of 1-65535, such as web=8080",
        )
    };
    let (name, port) = text.split_once(['=', ':']).ok_or_else(error)?;
    let port = port.trim().parse().ok().filter(|&port| port != 0);
    Ok(Service {
        name: NodeName::read(name.trim())?,
        port: port.ok_or_else(error)?,
        tags: Tags::new(),
    })
}
