//! Scopes: the parts of the API that a token, client certificate or network may use.

use std::sync::Arc;

use thiserror::Error;

/// Stands for the rest of a name.
const WILDCARD: &str = "*";

/// A part of the API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Read,
    Services,
    Events,
    Queries,
    Locks,
    /// Includes all other scopes, because it controls the gossip keys.
    Admin,
}

impl Scope {
    pub(crate) const ALL: [Scope; 6] = [
        Scope::Read,
        Scope::Services,
        Scope::Events,
        Scope::Queries,
        Scope::Locks,
        Scope::Admin,
    ];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Scope::Read => "read",
            Scope::Services => "services",
            Scope::Events => "events",
            Scope::Queries => "queries",
            Scope::Locks => "locks",
            Scope::Admin => "admin",
        }
    }
}

/// A name, or a prefix followed by `*`.
#[derive(Debug, PartialEq)]
pub(super) struct Pattern(String);

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let stem = text.trim_suffix(WILDCARD);
        if text.is_empty() || stem.contains(WILDCARD) {
            return Err("invalid name pattern; expected NAME or PREFIX*");
        }
        Ok(Pattern(text.to_owned()))
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        match self.0.strip_suffix(WILDCARD) {
            Some(prefix) => name.starts_with(prefix),
            None => name == self.0,
        }
    }
}

/// A scope and the names that it covers, in lower case.
#[derive(Debug, PartialEq)]
struct Grant {
    scope: Scope,
    names: Pattern,
}

impl Grant {
    /// Errors quote nothing: the word may be part of a token.
    fn parse(word: &str) -> Result<Self, &'static str> {
        let (name, names) = word.split_once(':').unwrap_or((word, WILDCARD));
        let scope = Scope::ALL.into_iter().find(|scope| scope.as_str() == name);
        match scope {
            _ if word.contains(',') => Err("separate scopes with spaces, not commas"),
            None => Err(
                "unknown scope; expected read, services, events, queries, locks or admin, and no \
                 space within a token",
            ),
            Some(scope) if names == WILDCARD || matches!(scope, Scope::Services | Scope::Locks) => {
                Ok(Grant {
                    scope,
                    names: Pattern::parse(&names.to_ascii_lowercase())?,
                })
            }
            Some(_) => Err("only the scopes services and locks take a name; remove it"),
        }
    }
}

/// The scopes of one client. The default has none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Scopes(Arc<[Grant]>);

/// A refusal, with the scope as it would be written in the token file.
#[derive(Debug, PartialEq, Eq, Error)]
#[error(
    "missing scope {0}; grant it to this token or certificate in the agent's token file, or to \
     this network in http_write_from"
)]
pub(crate) struct MissingScope(String);

impl Scopes {
    pub(crate) fn all() -> Self {
        Scopes(Arc::new([Grant {
            scope: Scope::Admin,
            names: Pattern(WILDCARD.into()),
        }]))
    }

    /// Parses words such as `read services:web locks:job-*`.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let grants = text.split_ascii_whitespace().map(Grant::parse);
        grants.collect::<Result<_, _>>().map(Scopes)
    }

    /// Requires `scope` for at least some names.
    pub(crate) fn require(&self, scope: Scope) -> Result<(), MissingScope> {
        let found = self.patterns(scope).next().map(drop);
        found.ok_or_else(|| MissingScope(scope.as_str().into()))
    }

    /// Requires `scope` for `name`, ignoring case.
    pub(crate) fn require_for(&self, scope: Scope, name: &str) -> Result<(), MissingScope> {
        let name = name.to_ascii_lowercase();
        if self.patterns(scope).any(|pattern| pattern.matches(&name)) {
            return Ok(());
        }
        Err(MissingScope(format!("{}:{name}", scope.as_str())))
    }

    /// Requires `scope` for every name.
    pub(crate) fn require_for_all(&self, scope: Scope) -> Result<(), MissingScope> {
        // No pattern has a `*` in its prefix, so only the pattern `*` matches the name `*`.
        self.require_for(scope, WILDCARD)
    }

    fn patterns(&self, scope: Scope) -> impl Iterator<Item = &Pattern> {
        let grants = self.0.iter();
        grants
            .filter(move |grant| [scope, Scope::Admin].contains(&grant.scope))
            .map(|grant| &grant.names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_exactly_or_by_prefix_within_their_scope() {
        let scopes = Scopes::parse("services:Web\tservices:shop-* locks").unwrap();
        for (name, allowed) in [
            ("web", true),
            ("WEB", true),
            ("web2", false),
            ("shop-", true),
            ("shop-cart", true),
            ("shop", false),
            ("my-shop-cart", false),
        ] {
            let result = scopes.require_for(Scope::Services, name);
            assert_eq!(result.is_ok(), allowed, "{name}");
        }
        assert_eq!(scopes.require_for_all(Scope::Locks), Ok(()));
        let missing = |text: &str| Err(MissingScope(text.into()));
        assert_eq!(
            scopes.require_for_all(Scope::Services),
            missing("services:*")
        );
        assert_eq!(scopes.require(Scope::Read), missing("read"));
    }
}
