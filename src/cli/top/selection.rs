//! Moves the selection in a list.

/// Which row to select.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Move {
    /// This many rows down.
    By(i32),
    /// The first.
    First,
    /// The last.
    Last,
}

impl Move {
    /// The position after this move in a list of `count` rows.
    pub(super) fn apply(self, position: usize, count: usize) -> usize {
        let last = count.saturating_sub(1);
        match self {
            Move::By(by) => position.saturating_add_signed(by as isize).min(last),
            Move::First => 0,
            Move::Last => last,
        }
    }
}
