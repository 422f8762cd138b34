//! Key bindings.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::rows::Order;
use super::selection::Move;

/// The effect of a key press.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// End the program.
    Quit,
    /// Close the topmost panel or the filter, or else quit.
    Close,
    /// Select another row.
    Select(Move),
    /// Sort by this order, or reverse it if it is already active.
    Sort(Order),
    /// Show or hide the explanation, a panel with the details of the selected row. On a service, list its instances.
    Explain,
    /// Scroll the explanation by this many lines.
    Scroll(i16),
    /// Switch between members and services.
    Services,
    /// Show or hide the help.
    Help,
    /// Begin to type a filter.
    BeginFilter,
    /// Append a character to the filter.
    Type(char),
    /// Delete the last character of the filter.
    Erase,
    /// Keep the filter as it is.
    KeepFilter,
    /// Drop the filter.
    DropFilter,
}

/// Rows moved by Page Up and Page Down.
const PAGE: i32 = 10;
/// Lines per scroll step in the explanation.
const LINES: i16 = 5;

/// The key bindings shown in the help.
pub(super) const HELP: [(&str, &str); 10] = [
    ("q, Ctrl-C", "quit"),
    ("Esc", "close a panel or the filter; then quit"),
    ("up, down, k, j", "select a row"),
    (
        "PgUp, PgDn, Home, End",
        "move by a page, or to the first or last row",
    ),
    ("Enter, e", "explain a member or instance; open a service"),
    ("v", "switch between members and services"),
    ("[ and ]", "scroll the explanation"),
    ("s n p t c", "sort by status, name, phi, RTT, last change"),
    ("", "press again to reverse the order"),
    ("/", "filter by name, address, status, tag, service"),
];

/// The action bound to `key`. `editing` is true while the user types a filter.
pub(super) fn of(key: KeyEvent, editing: bool) -> Option<Action> {
    // A terminal that reports releases too would otherwise trigger each action twice.
    if key.kind == KeyEventKind::Release {
        return None;
    }
    // In raw mode, Ctrl-C arrives as a key and not as a signal.
    if key.modifiers.contains(KeyModifiers::CONTROL) {
        return (key.code == KeyCode::Char('c')).then_some(Action::Quit);
    }
    if editing {
        while_editing(key.code)
    } else {
        while_browsing(key.code)
    }
}

fn while_editing(code: KeyCode) -> Option<Action> {
    match code {
        KeyCode::Char(character) => Some(Action::Type(character)),
        KeyCode::Backspace => Some(Action::Erase),
        KeyCode::Enter => Some(Action::KeepFilter),
        KeyCode::Esc => Some(Action::DropFilter),
        KeyCode::Up => Some(Action::Select(Move::By(-1))),
        KeyCode::Down => Some(Action::Select(Move::By(1))),
        _ => None,
    }
}

fn while_browsing(code: KeyCode) -> Option<Action> {
    let action = match code {
        KeyCode::Char('q') => Action::Quit,
        KeyCode::Esc => Action::Close,
        KeyCode::Up | KeyCode::Char('k') => Action::Select(Move::By(-1)),
        KeyCode::Down | KeyCode::Char('j') => Action::Select(Move::By(1)),
        KeyCode::PageUp => Action::Select(Move::By(-PAGE)),
        KeyCode::PageDown => Action::Select(Move::By(PAGE)),
        KeyCode::Home | KeyCode::Char('g') => Action::Select(Move::First),
        KeyCode::End | KeyCode::Char('G') => Action::Select(Move::Last),
        KeyCode::Enter | KeyCode::Char('e') => Action::Explain,
        KeyCode::Char('[') => Action::Scroll(-LINES),
        KeyCode::Char(']') => Action::Scroll(LINES),
        KeyCode::Char('s') => Action::Sort(Order::Status),
        KeyCode::Char('n') => Action::Sort(Order::Name),
        KeyCode::Char('p') => Action::Sort(Order::Phi),
        KeyCode::Char('t') => Action::Sort(Order::Rtt),
        KeyCode::Char('c') => Action::Sort(Order::Change),
        KeyCode::Char('v') => Action::Services,
        KeyCode::Char('/') => Action::BeginFilter,
        KeyCode::Char('?' | 'h') | KeyCode::F(1) => Action::Help,
        _ => return None,
    };
    Some(action)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pressed(code: KeyCode) -> KeyEvent {
        KeyEvent::new(code, KeyModifiers::NONE)
    }

    #[test]
    fn letters_are_commands_except_in_a_filter() {
        let q = pressed(KeyCode::Char('q'));
        assert_eq!(of(q, false), Some(Action::Quit));
        assert_eq!(of(q, true), Some(Action::Type('q')));
        let escape = pressed(KeyCode::Esc);
        assert_eq!(of(escape, false), Some(Action::Close));
        assert_eq!(of(escape, true), Some(Action::DropFilter));
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        for editing in [false, true] {
            assert_eq!(of(interrupt, editing), Some(Action::Quit));
        }
        let released = KeyEvent {
            kind: KeyEventKind::Release,
            ..q
        };
        assert_eq!(of(released, false), None);
    }
}
