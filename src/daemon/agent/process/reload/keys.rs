//! Reloads the key file, which changes the keys of this agent only.
//!
//! After the first `rumord keys` command, the cluster's replicated keyring supersedes the file. A reload then only
//! reports how the two differ.

use std::path::Path;

use super::{Report, read_files};
use crate::daemon::credentials::keyring::key_file::mismatch;
use crate::daemon::credentials::keyring::{is_related, read_keys};
use crate::member::{Key, Keyring, Status};
use crate::node::{Node, name_list};
use crate::system::files::is_special;

/// Reads the key file at `path`, and gives its keys to the node.
pub(super) async fn reread(node: &Node, path: &Path, report: &mut Report) {
    let file = path.display();
    let source = path.to_owned();
    // Reading a pipe or a device could block.
    let read = move || (!is_special(&source)).then(|| read_keys(&source));
    let given = match read_files("the key file", read).await {
        Ok(Some(Ok(given))) => given,
        Ok(Some(Err(error))) => return report.fail(format!("{error} (keeping the current keys)")),
        Ok(None) => {
            return report.warn(format!(
                "{file}: cannot reload the key file: not a regular file"
            ));
        }
        Err(error) => return report.fail(error),
    };

    let before = node.keyring().await.ok();
    let deletes_key =
        before.is_some_and(|ring| ring.keys().any(|key| given.key(key.id()).is_none()));

    match node.use_key_file(&given).await {
        // The replicated keyring has superseded the file, so nothing has changed.
        Ok(ring) if !ring.is_of_file() => report_differences(path, &given, &ring, report),
        Ok(_) if deletes_key => warn_of_absent_members(node, report),
        Ok(_) => {}
        Err(error) => report.fail(format!(
            "cannot apply {file}, which could cut this agent off: {error}"
        )),
    }
}

/// Warns that a key was deleted while members are down. Such a host may still encrypt with that key when it returns,
/// and the others could not read its gossip.
fn warn_of_absent_members(node: &Node, report: &mut Report) {
    let snapshot = node.snapshot();
    let members = snapshot.members.iter();
    let absent = members.filter(|member| matches!(member.status, Status::Dead | Status::Left));
    let absent = Vec::from_iter(absent.map(|member| member.name.clone()));
    if !absent.is_empty() {
        report.warn(format!(
            "a key was deleted in the absence of {}; give them the present key file before they start",
            name_list(&absent)
        ));
    }
}

/// Reports how the keys `given` in the file differ from `ring`, the replicated keyring that has superseded it.
fn report_differences(path: &Path, given: &Keyring, ring: &Keyring, report: &mut Report) {
    if let Some(mismatch) = mismatch(path, given, ring) {
        // A file is unrelated if the keyring has none of its keys, and has never had its primary one. The agent would
        // not start again with such a file, so that is an error.
        if !is_related(ring, given) {
            return report.fail(mismatch.message);
        }
        report.warn(mismatch.message);
    }

    for id in given.keys().map(Key::id).filter(|&id| ring.has_removed(id)) {
        report.warn(format!(
            "ignored key {id}, which was removed from the keyring; delete it from the key file"
        ));
    }
}
