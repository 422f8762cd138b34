//! The state of the services view: a list of services, one of which may be opened.

use std::collections::{BTreeMap, BTreeSet};

use super::selection::Move;
use crate::cli::client::requests::Instance;
use crate::cli::service::groups::Group;
use crate::cli::service::short_reason;
use crate::member::Health;

/// One response of the agent, prepared for drawing.
#[derive(Debug)]
pub(super) struct Catalog {
    pub(super) groups: Vec<Group>,
    /// False while the agent may not know the whole cluster.
    pub(super) complete: bool,
    /// By member, the services with a critical instance. The member table omits those instances.
    critical: BTreeMap<String, BTreeSet<String>>,
}

impl Catalog {
    pub(super) fn new(mut instances: Vec<Instance>, complete: bool) -> Self {
        let mut critical = BTreeMap::<_, BTreeSet<_>>::new();
        for instance in &mut instances {
            // A row already shows the instance's ID, so the reason need not repeat it.
            instance.reason = short_reason(&instance.reason, &instance.id).to_owned();
            if instance.severity() == Health::Critical {
                let services = critical.entry(instance.member.to_string()).or_default();
                services.insert(instance.service.to_string());
            }
        }
        Catalog {
            groups: Group::all(instances),
            complete,
            critical,
        }
    }
}

/// The latest catalog, and the user's position in it.
#[derive(Debug, Default)]
pub(super) struct Services {
    /// The latest successful response.
    pub(super) catalog: Option<Catalog>,
    /// The error of the latest request.
    pub(super) error: Option<String>,
    /// The service whose instances are listed.
    pub(super) opened: Option<String>,
    /// The name of the selected service. Without one, the selection is on the first row.
    service: Option<String>,
    /// The member and ID of the selected instance. Without one, the selection is on the first row.
    instance: Option<(String, String)>,
}

impl Services {
    pub(super) fn update(&mut self, response: Result<Catalog, String>) {
        match response {
            Ok(catalog) => (self.catalog, self.error) = (Some(catalog), None),
            Err(message) => self.error = Some(message),
        }
    }

    pub(super) fn groups(&self) -> &[Group] {
        self.catalog.as_ref().map_or(&[], |catalog| &catalog.groups)
    }

    /// The services that have a critical instance on `member`.
    pub(super) fn critical_on(&self, member: &str) -> impl Iterator<Item = &str> {
        let services = self
            .catalog
            .as_ref()
            .and_then(|catalog| catalog.critical.get(member));
        services.into_iter().flatten().map(String::as_str)
    }

    /// The services that match `filter`, and the position of the selected one.
    pub(super) fn service_rows(&self, filter: &str) -> (Vec<&Group>, usize) {
        let filter = filter.to_lowercase();
        let has_match = |group: &&Group| {
            group
                .instances
                .iter()
                .any(|instance| matches(group, instance, &filter))
        };
        let rows: Vec<_> = self.groups().iter().filter(has_match).collect();
        let is_selected = |row: &&Group| self.service.as_ref() == Some(&row.name);
        let position = rows.iter().position(is_selected);
        (rows, position.unwrap_or(0))
    }

    pub(super) fn opened_group(&self) -> Option<&Group> {
        let name = self.opened.as_ref()?;
        let mut groups = self.groups().iter();
        groups.find(|group| group.name.eq_ignore_ascii_case(name))
    }

    /// The opened service's instances that match `filter`, and the position of the selected one.
    pub(super) fn instance_rows(&self, filter: &str) -> (Vec<&Instance>, usize) {
        let Some(group) = self.opened_group() else {
            return (Vec::new(), 0);
        };
        let filter = filter.to_lowercase();
        let rows = group.instances.iter();
        let rows: Vec<_> = rows
            .filter(|instance| matches(group, instance, &filter))
            .collect();
        let position = self.instance.as_ref().and_then(|(member, id)| {
            rows.iter()
                .position(|row| row.member == *member && row.id == *id)
        });
        (rows, position.unwrap_or(0))
    }

    pub(super) fn select(&mut self, to: Move, filter: &str) {
        if self.opened.is_some() {
            let (rows, position) = self.instance_rows(filter);
            let row = rows.get(to.apply(position, rows.len()));
            self.instance = row.map(|row| (row.member.to_string(), row.id.to_string()));
        } else {
            let (rows, position) = self.service_rows(filter);
            let row = rows.get(to.apply(position, rows.len()));
            self.service = row.map(|row| row.name.clone());
        }
    }

    /// Lists the instances of the selected service.
    pub(super) fn open(&mut self, filter: &str) {
        // Until the user moves the selection, the first row is highlighted but `self.service` is `None`. A move by zero
        // rows sets it to the highlighted service.
        self.select(Move::By(0), filter);
        self.opened.clone_from(&self.service);
        self.instance = None;
    }
}

/// Whether an instance or the status of its service contains the lower-case text `wanted`.
fn matches(group: &Group, instance: &Instance, wanted: &str) -> bool {
    let contains = |text: &String| text.to_lowercase().contains(wanted);
    wanted.is_empty()
        || group.status.as_str().contains(wanted)
        || instance.cells().iter().any(contains)
        || instance.tags.iter().any(contains)
}
