//! Serf's event filters, such as `member-join` or `user:deploy`.

/// Tells a Serf filter from rumord's own event kinds in a handler's [`Filter::kinds`](super::Filter::kinds).
const PREFIX: &str = "serf:";
const ANY: &str = "*";
const EVENTS: [&str; 8] = [
    "member-join",
    "member-leave",
    "member-failed",
    "member-update",
    "member-reap",
    "user",
    "query",
    ANY,
];

/// Selects one type of Serf event, or all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SerfFilter<'a> {
    event: &'a str,
    /// The name of a user event or query. Empty for any name.
    name: &'a str,
}

impl<'a> SerfFilter<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, String> {
        match text.split_once(':') {
            Some((event @ ("user" | "query"), name)) => Ok(SerfFilter { event, name }),
            None if EVENTS.contains(&text) => Ok(SerfFilter {
                event: text,
                name: "",
            }),
            _ => Err(format!(
                "unknown Serf event {:?}; expected user:NAME, query:NAME or one of {}",
                // The text may be the start of a command, whose arguments can be secrets.
                text.split_whitespace().next().unwrap_or_default(),
                EVENTS.join(", ")
            )),
        }
    }

    /// Parses an item of [`Filter::kinds`](super::Filter::kinds).
    /// Returns `None` for one of rumord's own event kinds.
    pub(super) fn from_kind(kind: &'a str) -> Option<Self> {
        Self::parse(kind.strip_prefix(PREFIX)?).ok()
    }

    /// Names are case-sensitive, as in Serf.
    pub(crate) fn matches(self, event: &str, name: &str) -> bool {
        // `*` selects only the events that Serf has, and not rumord's other kinds.
        let is_selected = self.event == event || self.event == ANY && EVENTS.contains(&event);
        is_selected && (self.name.is_empty() || self.name == name)
    }
}

impl SerfFilter<'_> {
    pub(crate) const ALL: Self = SerfFilter {
        event: ANY,
        name: "",
    };

    /// The filter as an item of [`Filter::kinds`](super::Filter::kinds).
    pub(crate) fn to_kind(self) -> String {
        match self.name {
            "" => format!("{PREFIX}{}", self.event),
            name => format!("{PREFIX}{}:{name}", self.event),
        }
    }
}
