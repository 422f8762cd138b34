//! Parsing of tags and services.

use super::values::{Text, invalid};
use crate::member::{Attribute, Generation, Metadata, NodeId, NodeName, Service, Tags, WireRange};

/// Splits `KEY=VALUE`. A bare `KEY` has an empty value.
pub(crate) fn split_tag(text: &str) -> (&str, &str) {
    text.split_once('=').unwrap_or((text, ""))
}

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
    if check(Tags::from([(key.into(), String::new())]), Vec::new()).is_err() {
        let expected = "KEY or KEY=VALUE, with a key of 1-64 characters from A-Z a-z 0-9 . _ -";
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
pub(super) fn add_services(services: &mut Vec<Service>, text: &str) -> Result<(), String> {
    for item in text.split(',') {
        let service = service(item)?;
        match services.binary_search_by(|other| other.name.cmp(&service.name)) {
            Ok(_) => {
                return Err(format!(
                    "duplicate service \"{}\"; set it only once",
                    service.name
                ));
            }
            Err(position) => services.insert(position, service),
        }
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

/// Checks tags and services against the limits of member metadata.
pub(super) fn check(tags: Tags, services: Vec<Service>) -> Result<(), String> {
    let metadata = Metadata {
        generation: Generation(1),
        node_id: NodeId(1),
        version: 0,
        address: ([127, 0, 0, 1], 1).into(),
        tags,
        services,
        wire: WireRange { min: 1, max: 1 },
        maintenance: None,
    };
    metadata.check().map_err(|error| error.to_string())
}
