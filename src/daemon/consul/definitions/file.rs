//! Reads the definitions in a file one by one, so that an unusable one does not affect the others.

use super::{Fields, Source, check, separate_check, service};
use crate::daemon::services::checks::Check;
use crate::daemon::services::local_registry::Definition;
use crate::util::text::shorten;

const UNNAMED: &str = "without a name";
const NO_MESH: &str = "there is no service mesh, so clients connect without a sidecar";

/// One definition in a file.
pub(crate) struct Entry {
    /// Identifies it within the file, such as `service web`.
    pub(crate) label: String,
    /// The ID that it defines. `None` if it has no name, or is an unusable part of a service, such as one of its
    /// checks.
    pub(crate) id: Option<Id>,
    /// The ID of the instance for which it defines checks. If none of them is usable, that instance becomes critical
    /// instead of passing unchecked.
    pub(crate) checks_of: Option<String>,
    /// The definition, or the reason why it is unusable.
    pub(crate) content: Result<Content, String>,
}

impl Entry {
    /// Whether it defines a check that runs a command.
    pub(crate) fn has_command(&self) -> bool {
        match &self.content {
            Ok(Content::Service(service)) => service.checks.iter().any(is_command),
            Ok(Content::Check(check)) => is_command(check),
            Err(_) => false,
        }
    }

    /// Makes the checks that run a command unusable. Returns an entry for each that was inside a service.
    pub(crate) fn refuse_commands(&mut self, problem: &str) -> Vec<Entry> {
        let refused = |check: Check| Entry {
            label: format!("check {}", check.spec.id.unwrap_or_default()),
            id: None,
            checks_of: None,
            content: Err(problem.into()),
        };
        match &mut self.content {
            Ok(Content::Service(service)) => {
                let commands = service.checks.extract_if(.., |check| is_command(check));
                return commands.map(refused).collect();
            }
            Ok(Content::Check(check)) if is_command(check) => self.content = Err(problem.into()),
            Ok(Content::Check(_)) | Err(_) => {}
        }
        Vec::new()
    }

    /// A warning for the operator, if this entry is a `connect` block, Consul's service mesh, that an import dropped.
    pub(crate) fn mesh_warning(&self) -> Option<&str> {
        matches!(&self.content, Err(problem) if problem == NO_MESH).then_some(NO_MESH)
    }
}

fn is_command(check: &Check) -> bool {
    check.spec.command.is_some()
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Id {
    Service(String),
    Check(String),
}

pub(crate) enum Content {
    Service(Box<Definition>),
    /// A check outside a service.
    Check(Box<Check>),
}

/// The reason for reading a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// An agent loads the file. A service with a `connect` block is unusable.
    Load,
    /// An import converts the file. It drops a `connect` block but keeps the service, and reads definitions in Consul's
    /// order: `services` before `service`.
    Import,
}

/// Takes all definitions from `file`, the services first.
pub(crate) fn entries(file: &mut Fields, purpose: Purpose) -> Result<Vec<Entry>, String> {
    let mut objects = |singular, plural| match purpose {
        Purpose::Load => file.one_and_many(singular, plural),
        Purpose::Import => file.one_and_many(plural, singular),
    };

    let mut checks = Vec::new();
    for fields in objects("check", "checks")? {
        let id = id_of(&fields);
        // Parsing consumes the fields, and an invalid check must still be attributed to its instance.
        let named_service = fields.search("ServiceID").map(str::to_owned);
        let check = separate_check(fields, Source::File);
        checks.push(Entry {
            label: format!("check {id}"),
            id: (id != UNNAMED).then_some(Id::Check(id)),
            checks_of: check
                .as_ref()
                .map_or(named_service, |(service, _)| service.clone()),
            content: check.map(|(_, check)| Content::Check(check.into())),
        });
    }

    let mut entries = Vec::new();
    for fields in objects("service", "services")? {
        add_service(fields, purpose, &mut entries);
    }

    // An unusable check that names no instance may have been meant for any service in its file, so it counts for all of
    // them.
    if checks
        .iter()
        .any(|check| check.content.is_err() && check.checks_of.is_none())
    {
        for entry in &mut entries {
            if let Ok(Content::Service(service)) = &entry.content {
                entry.checks_of = Some(service.instance.id.clone());
            }
        }
    }

    entries.extend(checks);
    Ok(entries)
}

pub(crate) fn service_label(id: &str) -> String {
    format!("service {id}")
}

fn id_of(fields: &Fields) -> String {
    let id = ["CheckID", "ID", "Name"]
        .iter()
        .find_map(|name| fields.peek(name));
    // The label of each part repeats the ID, so a huge one is shortened. An ID of that length is invalid anyway.
    shorten(id.unwrap_or(UNNAMED))
}

/// Adds a service, and an entry for each of its parts that is unusable.
fn add_service(mut fields: Fields, purpose: Purpose, entries: &mut Vec<Entry>) {
    let id = id_of(&fields);
    if purpose == Purpose::Import && fields.refuse(&["Connect"]).is_err() {
        entries.push(Entry {
            label: format!("the connect block of service {id}"),
            id: None,
            checks_of: None,
            content: Err(NO_MESH.into()),
        });
    }

    // The checks are taken out and read separately, so that an unusable one does not make the whole service unusable.
    let checks: Vec<_> = match fields.one_and_many("Check", "Checks") {
        Ok(checks) => checks
            .into_iter()
            .map(|object| check(object, Source::File))
            .collect(),
        Err(problem) => vec![Err(problem)],
    };
    let checks_of = (!checks.is_empty()).then(|| id.clone());

    let is_complete = checks.iter().all(Result::is_ok);
    let mut usable = Vec::new();
    for (number, check) in (1..).zip(checks) {
        match check {
            Ok(mut check) => {
                // A check's default ID depends on its position, and clients of a TTL check report under that ID. It is
                // assigned here, so that leaving out an unusable check does not renumber the others.
                if !is_complete {
                    check
                        .spec
                        .id
                        .get_or_insert_with(|| Definition::numbered_check_id(&id, number));
                }
                usable.push(check);
            }
            Err(problem) => entries.push(Entry {
                label: format!("check {number} of service {id}"),
                id: None,
                // The service's own entry, below, records that it has checks.
                checks_of: None,
                content: Err(problem),
            }),
        }
    }

    let definition = service(fields, Source::File).map(|definition| Definition {
        checks: usable,
        ..definition
    });
    entries.push(Entry {
        label: service_label(&id),
        id: (id != UNNAMED).then_some(Id::Service(id)),
        checks_of,
        content: definition.map(|definition| Content::Service(definition.into())),
    });
}
