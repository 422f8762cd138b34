//! Changing the ring of keys, cluster-wide: each step only when it leaves everybody readable.

use thiserror::Error;
use tokio::sync::oneshot;

use super::handle::Node;
use crate::member::{KeyId, KeyringChange, KeyringError, NodeName};
use crate::node::driver::command::Command;
use crate::node::error::Stopped;
use crate::protocol::KeyringReport;
use crate::wire::SealingMode;

/// Why the ring was not looked at, or not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeysError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The node has no keys.
    #[error("this node seals nothing; start the members with --key-file first")]
    Unsealed,
    /// The ring does not allow it.
    #[error(transparent)]
    Ring(#[from] KeyringError),
    /// A key may be used only when every alive member has it.
    #[error("key {key} is not held by {}; install it, or wait until they have it", names(.members))]
    Lacking {
        /// The key.
        key: KeyId,
        /// Who lacks it, sorted.
        members: Vec<NodeName>,
    },
    /// A key may be removed only when no alive member seals with it.
    #[error("key {key} is in use at {}; use another key first", names(.members))]
    InUse {
        /// The key.
        key: KeyId,
        /// Who seals with it, sorted.
        members: Vec<NodeName>,
    },
    /// Some alive members did not say which keys they hold.
    #[error(
        "{} did not answer; nothing was changed; try again, or forget members that are gone",
        names(.members)
    )]
    Silent {
        /// Who, sorted.
        members: Vec<NodeName>,
    },
}

/// Members named in a message.
const NAMED_MAX: usize = 5;

fn names(members: &[NodeName]) -> String {
    let named: Vec<&str> = members
        .iter()
        .take(NAMED_MAX)
        .map(NodeName::as_str)
        .collect();
    match members.len().saturating_sub(NAMED_MAX) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl Node {
    /// Asks all alive members which keys they hold; takes a round trip, and up to five seconds
    /// where somebody does not answer.
    ///
    /// # Errors
    /// The node has stopped, or has no keys.
    pub async fn keys(&self) -> Result<KeyringReport, KeysError> {
        if self.snapshot().node.sealing.mode.is_none() {
            return Err(KeysError::Unsealed);
        }
        let (reply, answer) = oneshot::channel();
        self.command(Command::PollKeyrings { reply }).await?;
        Ok(answer.await.map_err(|_| Stopped)?)
    }

    /// Changes the ring, tells all alive members, and asks which keys they hold then. The same
    /// change again changes nothing. A key is used only when all alive members hold it, and
    /// removed only when none seals with it: at no time is there a member that cannot read
    /// another.
    ///
    /// # Errors
    /// Nothing was changed, and why.
    pub async fn change_keys(&self, change: KeyringChange) -> Result<KeyringReport, KeysError> {
        let before = self.keys().await?;
        check(&change, &before)?;
        let (reply, answer) = oneshot::channel();
        self.command(Command::ChangeKeyring { change, reply })
            .await?;
        if answer.await.map_err(|_| Stopped)?? {
            self.keys().await
        } else {
            Ok(before)
        }
    }

    /// Seals so strictly from now on, until the node ends.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn set_sealing(&self, mode: SealingMode) -> Result<(), Stopped> {
        self.command(Command::SetSealing { mode }).await
    }

    async fn command(&self, command: Command) -> Result<(), Stopped> {
        self.commands.send(command).await.map_err(|_| Stopped)
    }
}

/// Whether `change` leaves every member of `report` readable.
fn check(change: &KeyringChange, report: &KeyringReport) -> Result<(), KeysError> {
    let who = |fits: &dyn Fn(&crate::protocol::KeysHeld) -> bool| -> Vec<NodeName> {
        let fitting = report.held.iter().filter(|(_, held)| fits(held));
        fitting.map(|(name, _)| name.clone()).collect()
    };
    let (key, ring) = match *change {
        KeyringChange::Install(_) => return Ok(()),
        KeyringChange::Use(key) | KeyringChange::Remove(key) => (key, &report.ring),
    };
    let is_use = matches!(change, KeyringChange::Use(_));
    match ring.key(key) {
        None if !is_use && ring.has_removed(key) => return Ok(()),
        None => return Err(KeyringError::Unknown(key).into()),
        Some(_) if is_use && ring.primary().0 == key => return Ok(()),
        Some(_) => {}
    }
    if !report.silent.is_empty() {
        let members = report.silent.clone();
        return Err(KeysError::Silent { members });
    }
    if is_use {
        let members = who(&|held| !held.keys.contains(&key));
        match members.is_empty() {
            true => Ok(()),
            false => Err(KeysError::Lacking { key, members }),
        }
    } else {
        let members = who(&|held| held.primary == key);
        match members.is_empty() {
            true => Ok(()),
            false => Err(KeysError::InUse { key, members }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zeroize::Zeroizing;

    use super::*;
    use crate::member::{Key, Keyring, NameHash};
    use crate::protocol::KeysHeld;

    fn key(n: u8) -> Key {
        Key::new(Zeroizing::new([n; 32]))
    }

    fn id(n: u8) -> KeyId {
        key(n).id()
    }

    fn report(held: &[(&str, &[u8], u8)], silent: &[&str]) -> KeyringReport {
        let mut ring = Keyring::of_file(&[key(1), key(2), key(3)]).expect("three");
        let remove = KeyringChange::Remove(id(3));
        ring.change(&remove, NameHash::MIN).expect("not in use");
        let name = |text: &&str| text.parse().expect("valid");
        let holds = |&(member, keys, primary): &(&str, &[u8], u8)| {
            let keys = keys.iter().map(|&n| id(n)).collect();
            let primary = id(primary);
            (name(&member), KeysHeld { keys, primary })
        };
        KeyringReport {
            ring: Arc::new(ring),
            held: held.iter().map(holds).collect(),
            silent: silent.iter().map(name).collect(),
        }
    }

    #[test]
    fn a_key_is_used_when_all_hold_it_and_removed_when_none_seals_with_it() {
        let all = report(&[("n1", &[1, 2], 1), ("n2", &[1, 2], 1)], &[]);
        assert_eq!(check(&KeyringChange::Use(id(2)), &all), Ok(()));
        assert_eq!(check(&KeyringChange::Remove(id(2)), &all), Ok(()));
        assert_eq!(check(&KeyringChange::Remove(id(3)), &all), Ok(()));
        let unknown = KeysError::Ring(KeyringError::Unknown(id(3)));
        assert_eq!(check(&KeyringChange::Use(id(3)), &all), Err(unknown));

        let part = report(&[("n1", &[1, 2], 1), ("n2", &[1], 1), ("n3", &[2], 2)], &[]);
        let error = check(&KeyringChange::Use(id(2)), &part).expect_err("n2 lacks it");
        assert!(error.to_string().contains("not held by n2;"), "{error}");
        let error = check(&KeyringChange::Remove(id(2)), &part).expect_err("n3 uses it");
        assert!(error.to_string().contains("in use at n3;"), "{error}");

        let quiet = report(&[("n1", &[1, 2], 1)], &["n2"]);
        for change in [KeyringChange::Use(id(2)), KeyringChange::Remove(id(2))] {
            let error = check(&change, &quiet).expect_err("n2 is silent");
            assert!(
                error.to_string().starts_with("n2 did not answer"),
                "{error}"
            );
        }
        assert_eq!(check(&KeyringChange::Install(key(4)), &quiet), Ok(()));
        assert_eq!(check(&KeyringChange::Use(id(1)), &quiet), Ok(()));
    }

    #[test]
    fn many_names_are_cut() {
        let members: Vec<NodeName> = (0..9)
            .map(|n| format!("n{n}").parse().expect("valid"))
            .collect();
        assert_eq!(names(&members[..2]), "n0, n1");
        assert_eq!(names(&members), "n0, n1, n2, n3, n4 and 4 more");
    }
}
