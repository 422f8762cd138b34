//! Descriptions of checks for display.

use crate::format::{self, Check, Expected, File};

impl File {
    /// The label of each check's result: its name, or a description. Invalid checks, which
    /// [`Timeline::new`](crate::Timeline::new) refuses, get an empty label.
    #[must_use]
    pub fn check_labels(&self) -> Vec<String> {
        let checks = self.checks.iter();
        checks
            .map(|entry| format::entry::<Check>(entry.get_ref()))
            .map(|check| check.as_ref().map(label).unwrap_or_default())
            .collect()
    }
}

fn label(check: &Check) -> String {
    if let Some(name) = &check.name {
        return name.clone();
    }
    let listed = |list: &[String]| (!list.is_empty()).then(|| list.join(", "));
    let (members, observers) = (listed(&check.member.0), listed(&check.on.0));
    let except = listed(&check.except.0).map_or(String::new(), |it| format!(" except {it}"));
    let subjects = format!("{}{except}", members.as_deref().unwrap_or("all members"));
    let everyone = observers.as_deref().unwrap_or("all members");
    let by = observers
        .as_ref()
        .map_or(String::new(), |it| format!(" by {it}"));
    let result = match &check.expected {
        Expected::Agreement {} => format!("agreement of {everyone} after"),
        Expected::Status { status } => {
            format!(
                "{subjects} listed as {} by {everyone} after",
                status.as_str()
            )
        }
        Expected::Reported { status } => {
            format!("{subjects} first reported {}{by} after", status.as_str())
        }
        Expected::Deaths { .. } => {
            let among = members.map_or("one member".to_owned(), |it| format!("any of {it}"));
            format!("most times that {among}{except} was declared dead{by}")
        }
        Expected::Shows { path, text } => format!("{path} on {everyone} contains {text:?} after"),
    };
    let start = (check.at.0.as_secs_f64() * 1e3).round() / 1e3;
    format!("from {start} s: {result}")
}
