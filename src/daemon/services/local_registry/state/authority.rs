//! The scope that each change of the registry requires.
//!
//! A *scope* is a permission of an API client, such as `services:shop-*`. Scopes name services, not instances, so the
//! answer depends on the current registrations. It is found in the same step as the change, so that no other
//! registration can come in between.
//!
//! Replacing another service's instance, or moving its check, needs the scopes of both services.
//!
//! A registration cannot take over another service's DNS name, so nothing here tests for that. For example, the scope
//! `services:shop-*` allows a service called `shop-eu.db`, which is also the DNS name of the tag `shop-eu` of the
//! service `db`. DNS gives precedence to the tag.

use super::{NODE_MAINTENANCE, SERVICE_MAINTENANCE, State};
use crate::daemon::credentials::scope::{MissingScope, Scope, Scopes};
use crate::daemon::services::checks::Check;
use crate::daemon::services::local_registry::definition::{Definition, standalone_id};

type Verdict = Result<(), MissingScope>;

impl State {
    /// Covers both the new instance and the one that it replaces.
    pub(crate) fn may_register(&self, scopes: &Scopes, definition: &Definition) -> Verdict {
        scopes.require_for(Scope::Services, &definition.instance.name)?;
        self.may_change(scopes, Some(&definition.instance.id))
    }

    /// Covers the instance with the ID `owner`, or with `None` the node checks, which affect all instances.
    /// An unknown instance is left for the change itself to report.
    pub(crate) fn may_change(&self, scopes: &Scopes, owner: Option<&str>) -> Verdict {
        let Some(id) = owner else {
            return scopes.require_for_all(Scope::Services);
        };
        match self.instances.get(&id.to_ascii_lowercase()) {
            Some(local) => scopes.require_for(Scope::Services, &local.instance.name),
            None => Ok(()),
        }
    }

    /// Covers the maintenance of the instance with the ID `owner`, or with `None` that of the node.
    pub(crate) fn may_set_maintenance(&self, scopes: &Scopes, owner: Option<&str>) -> Verdict {
        match owner {
            Some(_) => self.may_change(scopes, owner),
            None => scopes.require(Scope::Admin),
        }
    }

    /// Covers both the check's new owner and that of the check that it replaces.
    pub(crate) fn may_put_check(
        &self,
        scopes: &Scopes,
        owner: Option<&str>,
        check: &Check,
    ) -> Verdict {
        self.may_change(scopes, owner)?;
        self.may_change_check(scopes, &standalone_id(check))
    }

    /// Covers an existing check. Maintenance appears as a check, and ends when that is removed.
    pub(crate) fn may_change_check(&self, scopes: &Scopes, id: &str) -> Verdict {
        match (self.checks.get(id), id.strip_prefix(SERVICE_MAINTENANCE)) {
            (Some(check), _) => self.may_change(scopes, check.service.as_deref()),
            // No such check exists, so there is nothing to protect.
            (None, None) if id != NODE_MAINTENANCE => Ok(()),
            // The ID names the maintenance of the instance `owner`, or of the node.
            (None, owner) => self.may_set_maintenance(scopes, owner),
        }
    }
}
