//! Resolves the member lists in a scenario file.

use std::collections::BTreeSet;

use crate::environment::Environment;

/// The names of a cluster's members. A member's index starts at 0 for `n1`.
pub struct Names<'a> {
    environment: &'a Environment,
    /// The real names if the cluster mirrors a live one, and `n1`, `n2` and so on otherwise.
    pub all: Vec<String>,
}

/// The index of a simulated member's name.
pub fn index(name: &str) -> Option<usize> {
    name.trim()
        .strip_prefix('n')?
        .parse::<usize>()
        .ok()?
        .checked_sub(1)
}

impl<'a> Names<'a> {
    pub fn new(environment: &'a Environment, nodes: usize) -> Self {
        let live = &environment.spec.members;
        let all = match live.len() == nodes {
            true => live.iter().map(|member| member.name.clone()).collect(),
            false => (1..=nodes).map(|number| format!("n{number}")).collect(),
        };
        Names { environment, all }
    }

    /// The sorted indices of a list. An empty list means all members.
    pub fn select(&self, list: &[String]) -> Result<Vec<usize>, String> {
        if list.is_empty() {
            return Ok((0..self.all.len()).collect());
        }
        let mut selected = BTreeSet::new();
        for item in list {
            selected.extend(self.resolve(item)?);
        }
        Ok(selected.into_iter().collect())
    }

    /// The sorted indices of a name, a range or a zone.
    pub fn resolve(&self, item: &str) -> Result<Vec<usize>, String> {
        let nodes = self.all.len();
        if let Some(name) = item.strip_prefix("zone:") {
            let (zone, zones) = (
                self.environment.spec.zone(name.trim())?,
                self.environment.zones(nodes),
            );
            if !zones.contains(&zone) {
                return Err(format!(
                    "zone {name:?} is empty at {nodes} members; give more nodes"
                ));
            }
            return Ok((0..nodes).filter(|&member| zones[member] == zone).collect());
        }
        if let Some(member) = self.all.iter().position(|name| name == item) {
            return Ok(vec![member]);
        }
        let (first, last) = item.split_once("..").unwrap_or((item, item));
        match index(first).zip(index(last)) {
            Some((first, last)) if first <= last && last < nodes => Ok((first..=last).collect()),
            _ => Err(format!(
                "unknown member {item:?}; use n1 to n{nodes}, a range such as n1..n2, or zone:NAME"
            )),
        }
    }
}
