//! Lets a test assert that the rare situation which it was written for has arisen.
//!
//! The protocol only writes here, so recording cannot change a run.

use std::cell::RefCell;
use std::collections::BTreeSet;

thread_local! {
    static RECORDED: RefCell<Option<BTreeSet<&'static str>>> = const { RefCell::new(None) };
}

/// Notes that the situation `label` has arisen.
pub fn note(label: &'static str) {
    note_if(label, || true);
}

/// Notes `label` if the condition holds. It is evaluated only within [`record`].
pub fn note_if(label: &'static str, has_arisen: impl FnOnce() -> bool) {
    if RECORDED.with_borrow(Option::is_some) && has_arisen() {
        RECORDED.with_borrow_mut(|labels| labels.get_or_insert_default().insert(label));
    }
}

/// Calls `run`, and returns its result with the situations that arose on this thread meanwhile.
pub fn record<T>(run: impl FnOnce() -> T) -> (T, BTreeSet<&'static str>) {
    RECORDED.set(Some(BTreeSet::new()));
    (run(), RECORDED.take().unwrap_or_default())
}
