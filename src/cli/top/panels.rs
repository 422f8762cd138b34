//! Panel layout for different terminal sizes.

use ratatui::layout::Rect;

/// Minimum usable terminal size.
pub(super) const WIDTH_MIN: u16 = 40;
pub(super) const HEIGHT_MIN: u16 = 6;

/// Minimum height for the full header.
const HEIGHT_OF_LONG_HEAD: u16 = 12;
/// Minimum height for the key hints.
const HEIGHT_OF_KEYS: u16 = 10;
/// Minimum height for events or an explanation below the members.
const HEIGHT_OF_EVENTS: u16 = 18;
/// Maximum height of the events panel, including its title.
const EVENTS_MAX: u16 = 10;

/// The layout rules as described in `--help`.
pub(super) const LAYOUT_HELP: &str = "\
Press v for the services, ? for key bindings and q to quit. Narrow terminals hide columns in this order: services and \
tags, RTT history, phi history, address, status age, RTT. Short terminals hide the events, then \
most of the header, then the key hints. The minimum size is 40 columns by 6 lines.

Example: rumord top --http http://10.0.0.7:7481 --sort phi";

/// The screen area of each panel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Panels {
    /// The state of the cluster and the agent. It has one line on a short screen. Otherwise it has three, plus extra
    /// lines for services and problems.
    pub(super) header: Rect,
    pub(super) members: Option<Rect>,
    /// The latest events.
    pub(super) events: Option<Rect>,
    /// The selected member's explanation.
    pub(super) explanation: Option<Rect>,
    /// The key hints or the filter prompt.
    pub(super) keys: Option<Rect>,
}

impl Panels {
    /// Lays out `area`, or returns `None` if it is too small. `explaining` adds the explanation
    /// panel, `typing` the filter prompt, and `extra` lines to the header as far as they fit.
    pub(super) fn new(area: Rect, explaining: bool, typing: bool, extra: usize) -> Option<Self> {
        if area.width < WIDTH_MIN || area.height < HEIGHT_MIN {
            return None;
        }

        // The full header has three fixed lines. Its extra lines take at most a quarter of the screen.
        let header = if area.height < HEIGHT_OF_LONG_HEAD {
            1
        } else {
            3 + (area.height / 4).min(extra.try_into().unwrap_or(u16::MAX))
        };
        let keys_height = u16::from(area.height >= HEIGHT_OF_KEYS || typing);
        let middle = area.height - header - keys_height;

        let fits_two_panels = area.height >= HEIGHT_OF_EVENTS;
        // The lower panel shares the middle with the members. On a short screen, an explanation takes all of it.
        let below = match (explaining, fits_two_panels) {
            (true, true) => middle / 2,
            (true, false) => middle,
            (false, true) => (middle / 3).min(EVENTS_MAX),
            (false, false) => 0,
        };

        let lines = |from: u16, count: u16| Rect {
            y: area.y + from,
            height: count,
            ..area
        };
        let panel = |from, count| (count > 0).then(|| lines(from, count));
        let lower = panel(header + middle - below, below);
        let (events, explanation) = if explaining {
            (None, lower)
        } else {
            (lower, None)
        };
        Some(Panels {
            header: lines(0, header),
            members: panel(header, middle - below),
            events,
            explanation,
            keys: panel(header + middle, keys_height),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heights(height: u16, explaining: bool) -> [u16; 5] {
        let panels = Panels::new(Rect::new(0, 0, 80, height), explaining, false, 0).expect("fits");
        let lines = |area: Option<Rect>| area.map_or(0, |area| area.height);
        [
            panels.header.height,
            lines(panels.members),
            lines(panels.events),
            lines(panels.explanation),
            lines(panels.keys),
        ]
    }

    #[test]
    fn panels_are_dropped_by_priority() {
        assert_eq!(heights(60, false), [3, 46, 10, 0, 1]);
        assert_eq!(heights(24, false), [3, 14, 6, 0, 1]);
        assert_eq!(heights(17, false), [3, 13, 0, 0, 1]);
        assert_eq!(heights(11, false), [1, 9, 0, 0, 1]);
        assert_eq!(heights(9, false), [1, 8, 0, 0, 0]);
        assert_eq!(heights(24, true), [3, 10, 0, 10, 1]);
        assert_eq!(heights(12, true), [3, 0, 0, 8, 1]);
    }

    #[test]
    fn all_lines_are_used_and_none_twice() {
        for (height, explaining) in (HEIGHT_MIN..100).flat_map(|n| [(n, false), (n, true)]) {
            assert_eq!(heights(height, explaining).iter().sum::<u16>(), height);
        }
        for (width, height) in [(WIDTH_MIN - 1, 50), (80, HEIGHT_MIN - 1), (0, 0)] {
            assert_eq!(
                Panels::new(Rect::new(0, 0, width, height), false, false, 0),
                None
            );
        }
    }
}
