//! Cluster-wide key rotation. A step is refused if it would cut a member off.
//!
//! A rotation installs a new key on all members, makes it the *primary* key, which encrypts, and removes the old one.
//! Each node starts with the keys of its own file. The first change turns that node's keyring into a replicated one,
//! which replaces the file's keys on every member that it reaches. That has three consequences.
//!
//! First, a node with a wrong key could take over the cluster. Say that the cluster uses key A, and a node that was
//! started with B installs A. It can now talk to the cluster, so its replicated keyring spreads, and B becomes primary
//! everywhere. The receivers cannot guard against that, because a host that joins in the middle of a rotation receives
//! the same kind of keyring, and must adopt it. So the installing node refuses if it has rejected peers that use A,
//! unless its own side is clearly the cluster: its members outnumber those peers, and none of those peers is at one of
//! its join addresses.
//!
//! Second, the first change spreads this node's whole key file. It is therefore refused if a member lacks one of those
//! keys, which may be wrong or retired.
//!
//! Third, an edited key file matters only until the first change. Until then a node may reload it, under the same
//! checks.
//!
//! The checks read a `KeyringReport`, which is the result of asking all alive members for their keys. Its `ring` is
//! this node's keyring, `held` has the answers, including this node's own, and `silent` names those that gave none.

mod absent;

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

pub(super) use self::absent::PrimaryUsers;
use super::handle::Node;
use crate::member::{KeyId, Keyring, KeyringChange, KeyringError, NodeName};
use crate::node::driver::Driver;
use crate::node::error::Stopped;
use crate::node::snapshot::Readiness;
use crate::protocol::{KeyringReport, KeysHeld};
use crate::util::mutex::locked;
use crate::wire::SealingMode;

/// Maximum time for which a key change waits for the local store.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason a keyring operation failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeysError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// Gossip encryption is off.
    #[error("gossip encryption is off; start the agents with --key-file")]
    Unsealed,
    /// The change is invalid for this keyring.
    #[error(transparent)]
    Ring(#[from] KeyringError),
    /// A key can become primary only when every alive member has it.
    #[error("key {key} is not held by {}; install it, or wait until they have it", names(.members))]
    Lacking {
        /// The key.
        key: KeyId,
        /// The members without the key, sorted.
        members: Vec<NodeName>,
    },
    /// The first change would spread a key of this node's file that it does not name.
    #[error(
        "key {key} is in this agent's key file, but is not held by {}; delete it from the file and \
         reload, or install that key first if all members should accept it",
        names(.members)
    )]
    Unshared {
        /// The key.
        key: KeyId,
        /// The members without the key, sorted.
        members: Vec<NodeName>,
    },
    /// A key can be removed only when no alive member encrypts with it. A node whose own key may be
    /// wrong also refuses a change that could switch the users of this key to its own.
    #[error("{}", usage(*.key, .members))]
    InUse {
        /// The key.
        key: KeyId,
        /// The members that encrypt with the key, sorted. It is empty if this node's key may be wrong.
        members: Vec<NodeName>,
    },
    /// Members that are not running may have only the key that is to be removed.
    #[error(
        "removing key {key} could lock out members that are not running: {}; wait for their return, \
         run `rumord forget` for those that are gone, or pass --force",
        names(.members)
    )]
    Absent {
        /// The key.
        key: KeyId,
        /// Those members, sorted.
        members: Vec<NodeName>,
    },
    /// Some members did not report their keys.
    #[error("{}", silence(.members))]
    Silent {
        /// Those members, sorted. It is empty if this node is not part of its cluster.
        members: Vec<NodeName>,
    },
}

/// The reason why a node keeps its keys instead of those of an edited key file.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum KeyFileError {
    #[error(transparent)]
    Keys(#[from] KeysError),
    #[error(
        "its first key {key} is not held by {}; first add it as the second key there and reload, or \
         restart the agent if the present key is wrong",
        names(.members)
    )]
    Lacking { key: KeyId, members: Vec<NodeName> },
    #[error(
        "it lacks key {key}, which is the primary key on {}; put another key first in the files \
         there, before you delete this one",
        names(.members)
    )]
    InUse { key: KeyId, members: Vec<NodeName> },
    #[error(
        "it lacks the present primary key, and no other member is running to confirm the new one; \
         restart the agent if the file is right"
    )]
    Unconfirmed,
}

/// Maximum number of members named in an error.
const NAMED_MAX: usize = 5;

/// The first few names, and the number of the others.
#[must_use]
pub fn names(members: &[NodeName]) -> String {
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

fn usage(key: KeyId, members: &[NodeName]) -> String {
    if members.is_empty() {
        return format!(
            "peers seem to use key {key}, and this change could switch them to this node's key; \
             correct the key file here, or there if theirs is wrong, and restart the agent"
        );
    }
    let names = names(members);
    format!("key {key} is the primary key on {names}; switch to another key first")
}

fn silence(members: &[NodeName]) -> String {
    if members.is_empty() {
        return "this node is not part of its cluster; try again when it has joined".into();
    }
    let names = names(members);
    format!(
        "{names} did not answer, so the step was not taken; try again, or forget members that are gone"
    )
}

/// # Encryption
impl Node {
    /// Lists the keys of all alive members. Takes one round trip, or up to five seconds if a member
    /// does not respond. Members known only from an earlier run count as silent if this node has
    /// just restarted, has found none of them, or is alone.
    ///
    /// # Errors
    /// The node has stopped, or has no keys.
    #[doc(hidden)]
    pub async fn keys(&self) -> Result<KeyringReport, KeysError> {
        if self.snapshot().node.sealing.mode.is_none() {
            return Err(KeysError::Unsealed);
        }
        let report = self.request(Driver::poll_keyrings).await?;
        locked(&self.primary_users).note(&report);
        Ok(report)
    }

    /// Changes the keyring on all alive members and lists their keys afterwards. Idempotent. A key
    /// becomes primary only when all alive members have it, and is removed only when no member may encrypt
    /// with it, so members can always decrypt each other's messages.
    ///
    /// Waits up to ten seconds for this node's store to save the keyring. The change also takes effect
    /// if the write fails, or if the node stops first.
    ///
    /// # Errors
    /// The keyring is unchanged.
    #[doc(hidden)]
    pub async fn change_keys(&self, change: KeyringChange) -> Result<KeyringReport, KeysError> {
        let report = self.distribute_key_change(change, false).await?;
        self.wait_for_saved_keyring().await;
        Ok(report)
    }

    /// Like [`change_keys`](Self::change_keys), but does not wait for a slow store. With `force`, it may lock out
    /// members that are not running.
    pub(crate) async fn distribute_key_change(
        &self,
        change: KeyringChange,
        force: bool,
    ) -> Result<KeyringReport, KeysError> {
        let has_joined = self.snapshot().node.readiness == Readiness::Ready;
        let before = self.keys().await?;
        check(&change, &before, has_joined)?;
        check_first_change(&change, &before)?;
        match change {
            KeyringChange::Install(ref key) => self.check_rejected_peers(key.id(), &before).await?,
            KeyringChange::Remove(key) if !force => self.check_absent_members(key, &before.ring)?,
            KeyringChange::Remove(_) | KeyringChange::Use(_) => {}
        }

        let outcome = self.call(move |driver| driver.change_keyring(&change));
        let has_changed = outcome.await?.ok_or(KeysError::Unsealed)??;
        if has_changed {
            self.keys().await
        } else {
            Ok(before)
        }
    }

    /// Fails if removing `key` could lock out a member that is not running.
    fn check_absent_members(&self, key: KeyId, ring: &Keyring) -> Result<(), KeysError> {
        let members = locked(&self.primary_users).at_risk(key, ring, &self.snapshot().members);
        members.is_empty().ok_or(KeysError::Absent { key, members })
    }

    /// Fails if the rejected peers that use `key` may be the real cluster, and the members in `report` the ones with a
    /// wrong key. This is the takeover that the module's header describes.
    async fn check_rejected_peers(
        &self,
        key: KeyId,
        report: &KeyringReport,
    ) -> Result<(), KeysError> {
        // The users of an installed key are not rejected. Those of a removed key have only missed a rotation, which
        // they cannot undo.
        if report.ring.key(key).is_some() || report.ring.has_removed(key) {
            return Ok(());
        }

        let users = self.call(move |driver| driver.encryption().sources_using(key));
        let users = users.await?;
        let snapshot = self.snapshot();
        let is_member = |address| {
            let mut members = snapshot.members.iter();
            members.any(|member| member.address == Some(address))
        };
        // An `expected` source is a member, or an address that this node has contacted. If it is no member, it is
        // therefore at one of this node's join addresses.
        let is_join_target = users
            .iter()
            .any(|&(address, user)| user.expected && !is_member(address));
        let is_own_side_larger = report.held.len() > users.len();

        if is_join_target || !is_own_side_larger {
            let members = Vec::new();
            return Err(KeysError::InUse { key, members });
        }
        Ok(())
    }

    /// This node's own keyring. Unlike [`keys`](Self::keys), it asks no member.
    pub(crate) async fn keyring(&self) -> Result<Arc<Keyring>, KeysError> {
        let ring = self
            .call(|driver| driver.encryption().ring().cloned())
            .await?;
        ring.ok_or(KeysError::Unsealed)
    }

    /// Returns whether the store has saved the keyring before the timeout and before the node stopped.
    pub(crate) async fn wait_for_saved_keyring(&self) -> bool {
        let (saved, mut flushed) = oneshot::channel();
        self.store.flush_keyring(saved);
        let outcome = flushed.try_recv();
        if outcome != Err(TryRecvError::Empty) {
            return outcome.is_ok();
        }

        // The caller's executor may have no timers, so the wait runs on the node's runtime. It succeeds if the task
        // finishes, the timeout does not expire, and the store confirms.
        let wait = async { tokio::time::timeout(SAVE_TIMEOUT, flushed).await };
        matches!(self.runtime.spawn(wait).await, Ok(Ok(Ok(()))))
    }

    /// Gives this node, and no other, the keys of its edited key file, unless the keyring has superseded that
    /// file. Returns the keyring that is in use afterwards.
    pub(crate) async fn use_key_file(&self, given: &Keyring) -> Result<Arc<Keyring>, KeyFileError> {
        let ring = self.keyring().await?;
        if !ring.is_of_file() || *ring == *given {
            return Ok(ring);
        }

        let snapshot = self.snapshot();
        let only_adds = ring.primary() == given.primary()
            && ring.keys().all(|key| given.key(key.id()).is_some());
        // Adding keys cuts nobody off, so the members need not be asked. Nor need they be if the node has met none: it
        // has nobody to lose, and its present key may be wrong.
        let must_ask_members = !only_adds && snapshot.has_met_members();
        if must_ask_members {
            let mut report = self.keys().await?;
            // The answers may have brought the replicated keyring.
            if !report.ring.is_of_file() {
                return Ok(report.ring);
            }
            // This node's own answer shows the keys that are about to be replaced.
            report.held.retain(|(name, _)| *name != snapshot.local);
            check_key_file(given, &report, snapshot.node.readiness == Readiness::Ready)?;
        }

        let given = Arc::new(given.clone());
        let replaced = self.call(move |driver| driver.replace_file_keyring(&given));
        replaced.await.map_err(KeysError::from)?;

        // A member encrypts for this node with the key that this node last used towards it, which may now be gone.
        // Polling all members shows them the new one.
        if must_ask_members {
            self.keys().await?;
        }
        Ok(self.keyring().await?)
    }

    /// Sets the encryption mode. The change is not persisted.
    ///
    /// # Errors
    /// [`Stopped`] when the node has stopped.
    pub async fn set_sealing(&self, mode: SealingMode) -> Result<(), Stopped> {
        self.submit(move |driver| driver.set_sealing(mode)).await
    }
}

/// Checks that all members in `report` can still communicate after `change`.
fn check(
    change: &KeyringChange,
    report: &KeyringReport,
    has_joined: bool,
) -> Result<(), KeysError> {
    let ring = &report.ring;
    let key = match *change {
        KeyringChange::Install(_) => return Ok(()),
        KeyringChange::Use(key) | KeyringChange::Remove(key) => key,
    };
    let is_use = matches!(change, KeyringChange::Use(_));
    match ring.key(key) {
        // A step that has already been taken succeeds, so that it can be repeated.
        None if !is_use && ring.has_removed(key) => return Ok(()),
        None => return Err(KeyringError::Unknown(key).into()),
        Some(_) if is_use && ring.primary_id() == key => return Ok(()),
        Some(_) => {}
    }

    check_answers(report, has_joined)?;
    if is_use {
        let members = members_where(report, |held| !held.keys.contains(&key));
        if !members.is_empty() {
            return Err(KeysError::Lacking { key, members });
        }
    } else {
        let members = members_where(report, |held| held.primary == key);
        if !members.is_empty() {
            return Err(KeysError::InUse { key, members });
        }
    }
    Ok(())
}

/// Checks that a node with the `given` keys can still communicate with the other members in `report`.
fn check_key_file(
    given: &Keyring,
    report: &KeyringReport,
    has_joined: bool,
) -> Result<(), KeyFileError> {
    let key = given.primary_id();
    let members = members_where(report, |held| !held.keys.contains(&key));
    // If the file changes the primary key, every member must be able to decrypt with the new one.
    if key != report.ring.primary_id() && !members.is_empty() {
        return Err(KeyFileError::Lacking { key, members });
    }

    // No member may still encrypt with a key that the file drops.
    let present = report.ring.keys().map(|key| key.id());
    for key in present.filter(|&key| given.key(key).is_none()) {
        let members = members_where(report, |held| held.primary == key);
        if !members.is_empty() {
            return Err(KeyFileError::InUse { key, members });
        }
    }
    check_answers(report, has_joined)?;

    // If no other member is running, the checks above have proved nothing. The members that are down will return with
    // the present primary key, so the file must keep it.
    let keeps_primary = given.key(report.ring.primary_id()).is_some();
    if report.held.is_empty() && !keeps_primary {
        return Err(KeyFileError::Unconfirmed);
    }
    Ok(())
}

/// Fails unless `report` covers the whole cluster.
fn check_answers(report: &KeyringReport, has_joined: bool) -> Result<(), KeysError> {
    if !has_joined || !report.silent.is_empty() {
        let members = report.silent.clone();
        return Err(KeysError::Silent { members });
    }
    Ok(())
}

fn members_where(report: &KeyringReport, fits: impl Fn(&KeysHeld) -> bool) -> Vec<NodeName> {
    let fitting = report.held.iter().filter(|(_, held)| fits(held));
    fitting.map(|(name, _)| name.clone()).collect()
}

/// Fails if `change` would replicate a key of this node's file that a member in `report` lacks.
fn check_first_change(change: &KeyringChange, report: &KeyringReport) -> Result<(), KeysError> {
    if !report.ring.is_of_file() {
        return Ok(());
    }

    let primary = report.ring.primary_id();
    let lacking_primary = report
        .held
        .iter()
        .find(|(_, held)| !held.keys.contains(&primary));
    // A member that lacks this node's primary key would be switched to it. `Use` is exempt: it names the future primary
    // key, and `check` has made sure that every member has that one.
    if let Some((_, held)) = lacking_primary
        && !matches!(change, KeyringChange::Use(_))
    {
        return Err(KeysError::InUse {
            key: held.primary,
            members: Vec::new(),
        });
    }

    // The file's remaining keys would spread too, although nobody has asked for that.
    let named = match change {
        KeyringChange::Install(key) => key.id(),
        KeyringChange::Use(key) | KeyringChange::Remove(key) => *key,
    };
    let others = report.ring.keys().map(|key| key.id());
    for key in others.filter(|&key| key != named && key != primary) {
        let members = members_where(report, |held| !held.keys.contains(&key));
        if !members.is_empty() {
            return Err(KeysError::Unshared { key, members });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zeroize::Zeroizing;

    use super::*;
    use crate::member::{Key, Keyring, NameHash};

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
    fn key_changes_that_would_cut_a_member_off_are_refused() {
        let all = report(&[("n1", &[1, 2], 1), ("n2", &[1, 2], 1)], &[]);
        assert_eq!(check(&KeyringChange::Use(id(2)), &all, true), Ok(()));
        assert_eq!(check(&KeyringChange::Remove(id(2)), &all, true), Ok(()));
        assert_eq!(check(&KeyringChange::Remove(id(3)), &all, true), Ok(()));
        let error = check(&KeyringChange::Use(id(2)), &all, false).expect_err("still joining");
        assert!(error.to_string().contains("when it has joined"), "{error}");
        let unknown = KeysError::Ring(KeyringError::Unknown(id(3)));
        assert_eq!(check(&KeyringChange::Use(id(3)), &all, true), Err(unknown));

        let part = report(&[("n1", &[1, 2], 1), ("n2", &[1], 1), ("n3", &[2], 2)], &[]);
        let error = check(&KeyringChange::Use(id(2)), &part, true).expect_err("n2 lacks it");
        assert!(error.to_string().contains("not held by n2;"), "{error}");
        let error = check(&KeyringChange::Remove(id(2)), &part, true).expect_err("n3 uses it");
        assert!(error.to_string().contains("primary key on n3;"), "{error}");

        let quiet = report(&[("n1", &[1, 2], 1)], &["n2"]);
        for change in [KeyringChange::Use(id(2)), KeyringChange::Remove(id(2))] {
            let error = check(&change, &quiet, true).expect_err("n2 is silent");
            assert!(
                error.to_string().starts_with("n2 did not answer"),
                "{error}"
            );
        }
        assert_eq!(check(&KeyringChange::Install(key(4)), &quiet, true), Ok(()));
        assert_eq!(check(&KeyringChange::Use(id(1)), &quiet, true), Ok(()));
    }

    #[test]
    fn a_key_file_is_refused_only_for_the_members_that_it_would_lose() {
        let check = |keys: &[u8], held: (&[u8], u8)| {
            let given = Keyring::of_file(&Vec::from_iter(keys.iter().copied().map(key))).unwrap();
            check_key_file(&given, &report(&[("n2", held.0, held.1)], &[]), true)
        };
        let members = vec!["n2".parse().unwrap()];

        // This node has the keys 1 and 2, and uses the first.
        assert_eq!(check(&[2, 1], (&[1, 2], 1)), Ok(()));
        assert_eq!(check(&[2], (&[1, 2], 2)), Ok(()));
        let lacking = KeyFileError::Lacking {
            key: id(2),
            members: members.clone(),
        };
        assert_eq!(check(&[2, 1], (&[1], 1)), Err(lacking));
        assert_eq!(
            check(&[2], (&[1, 2], 1)),
            Err(KeyFileError::InUse {
                key: id(1),
                members
            })
        );

        // A member's wrong first key is no reason to refuse the next step.
        assert_eq!(check(&[2, 1], (&[9, 1, 2], 9)), Ok(()));
    }

    #[test]
    fn a_node_whose_peers_are_down_keeps_its_primary_key() {
        let check = |keys: &[u8]| {
            let given = Keyring::of_file(&Vec::from_iter(keys.iter().copied().map(key))).unwrap();
            check_key_file(&given, &report(&[], &[]), true)
        };
        assert_eq!(check(&[9]), Err(KeyFileError::Unconfirmed));
        assert_eq!(check(&[2, 1]), Ok(()));
        assert_eq!(check(&[1]), Ok(()));
    }

    #[test]
    fn long_name_lists_are_truncated() {
        let members: Vec<NodeName> = (0..9)
            .map(|n| format!("n{n}").parse().expect("valid"))
            .collect();
        assert_eq!(names(&members[..2]), "n0, n1");
        assert_eq!(names(&members), "n0, n1, n2, n3, n4 and 4 more");
    }
}
