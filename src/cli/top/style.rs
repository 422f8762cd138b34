//! Text styles. Colour is never the only way that information is conveyed.

use ratatui::style::{Color, Modifier, Style};

use crate::cli::service::groups::Status;
use crate::member::Health;

/// The styles, with colours or without.
#[derive(Clone, Copy, Debug)]
pub(super) struct Palette {
    coloured: bool,
}

impl Palette {
    /// With colours, or with modifiers alone.
    pub(super) const fn new(coloured: bool) -> Self {
        Palette { coloured }
    }

    fn colour(self, colour: Color) -> Style {
        if self.coloured {
            Style::new().fg(colour)
        } else {
            Style::new()
        }
    }

    /// The style of a member's status.
    pub(super) fn status(self, status: &str) -> Style {
        match status {
            "alive" => self.colour(Color::Green),
            "suspect" => self.colour(Color::Yellow).add_modifier(Modifier::BOLD),
            "dead" => self.colour(Color::Red).add_modifier(Modifier::BOLD),
            _ => self.dim(),
        }
    }

    /// The style of an instance's row.
    pub(super) fn health(self, health: Health) -> Style {
        match health {
            Health::Passing => Style::new(),
            Health::Warning => self.status("suspect"),
            Health::Critical => self.alarm(),
        }
    }

    /// The style of a service's row.
    pub(super) fn service(self, status: Status) -> Style {
        self.health(match status {
            Status::Passing => Health::Passing,
            Status::Degraded => Health::Warning,
            Status::Down => Health::Critical,
        })
    }

    /// The style of healthy values.
    pub(super) fn good(self) -> Style {
        self.colour(Color::Green)
    }

    /// The style of values that need attention.
    pub(super) fn alarm(self) -> Style {
        self.colour(Color::Red).add_modifier(Modifier::BOLD)
    }

    /// The style of sparklines.
    pub(super) fn bars(self) -> Style {
        self.colour(Color::Cyan)
    }

    /// The style of secondary text.
    pub(super) fn dim(self) -> Style {
        Style::new().add_modifier(Modifier::DIM)
    }

    /// The style of titles.
    pub(super) fn title(self) -> Style {
        Style::new().add_modifier(Modifier::BOLD)
    }

    /// The style added to the selected row.
    pub(super) fn selected(self) -> Style {
        Style::new().add_modifier(Modifier::REVERSED)
    }
}
