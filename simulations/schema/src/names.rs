//! Resolves the member lists in a scenario file.

use std::collections::BTreeSet;

/// Finds the sorted indices of a zone's members.
type Zones<'a> = &'a dyn Fn(&str) -> Result<Vec<usize>, String>;

/// The names of a cluster's members. A member's index starts at 0 for `n1`.
pub struct Names<'a> {
    /// The real names if the cluster mirrors a live one, and `n1`, `n2` and so on otherwise.
    pub all: Vec<String>,
    pub zones: Zones<'a>,
}

/// The index of a name such as `n3`.
pub fn index(name: &str) -> Option<usize> {
    name.trim()
        .strip_prefix('n')?
        .parse::<usize>()
        .ok()?
        .checked_sub(1)
}

impl Names<'_> {
    /// The members `n1`, `n2` and so on, without zones.
    pub fn numbered(nodes: usize) -> Self {
        Names {
            all: (1..=nodes).map(|number| format!("n{number}")).collect(),
            zones: &|name| Err(format!("unknown zone {name:?}; name the members instead")),
        }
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
            return (self.zones)(name.trim());
        }
        if let Some(member) = self.all.iter().position(|name| name == item) {
            return Ok(vec![member]);
        }
        let (first, last) = item.split_once("..").unwrap_or((item, item));
        let last = match last {
            "" => index(first).map(|first| first.max(nodes.saturating_sub(1))),
            name => index(name),
        };
        match index(first).zip(last).filter(|(first, last)| first <= last) {
            Some((first, last)) if last < nodes => Ok((first..=last).collect()),
            Some((_, last)) => Err(format!(
                "unknown member {item:?}; use n1 to n{nodes}, or a cluster of at least {} members",
                last + 1
            )),
            None => Err(format!(
                "unknown member {item:?}; use n1 to n{nodes}, a range such as n1..n2, or zone:NAME"
            )),
        }
    }
}
