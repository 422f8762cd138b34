//! The services view, which replaces the member list.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Wrap};

use super::titled;
use crate::cli::output::{count, escape};
use crate::cli::service::list::table;
use crate::cli::top::model::Model;
use crate::cli::top::style::Palette;
use crate::member::Health;

pub(super) fn draw(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let rows = model.service_rows();
    let failing = rows
        .iter()
        .filter(|row| row.severity() != Health::Passing)
        .count();
    let mut title = format!(
        "{}, {failing} failing",
        count(rows.len(), "service instance")
    );
    if !model.filter.is_empty() {
        title.push_str(&format!(", matching \"{}\"", escape(&model.filter)));
    }
    let first = model.first_service.min(rows.len().saturating_sub(1));
    let shown = || rows[first..].iter().copied().take(area.height.into());
    let text = match &model.services {
        None => "loading...".into(),
        Some(Err(message)) => escape(message),
        Some(Ok(_)) => table(shown()),
    };
    let styles = shown().map(|row| match row.severity() {
        Health::Passing => Style::new(),
        Health::Warning => palette.status("suspect"),
        Health::Critical => palette.alarm(),
    });
    let lines = text
        .lines()
        .zip(std::iter::once(palette.title()).chain(styles));
    let lines: Vec<_> = lines
        .map(|(line, style)| Line::styled(line, style))
        .collect();
    // Wrapping keeps the reason visible on a narrow terminal.
    let paragraph = Paragraph::new(lines).wrap(Wrap { trim: false });
    frame.render_widget(paragraph.block(titled(title, palette)), area);
}
