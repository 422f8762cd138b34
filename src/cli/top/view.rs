//! Rendering. A frame is a pure function of the model and the terminal size.

mod header;
mod services;

use ratatui::Frame;
use ratatui::layout::{Alignment, Rect};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Borders, Clear, Paragraph, Row, Table, Wrap};

use super::actions::HELP;
use super::columns::{Column, GAP, cell, fitting};
use super::model::Model;
use super::panels::{HEIGHT_MIN, Panels, WIDTH_MIN};
use super::style::Palette;
use crate::cli::api::Member;
use crate::cli::names::abbreviate;
use crate::cli::output::{count, escape};

const KEYS: &str = "q quit  ? help  / filter  Enter explain  v services  sort: s status  n name  \
     p phi  t RTT  c change";

/// Draws one frame.
pub(super) fn draw(frame: &mut Frame<'_>, model: &Model, palette: Palette) {
    let area = frame.area();
    let Some(panels) = Panels::new(area, model.open.explanation, model.open.filter) else {
        return draw_too_small(frame, area);
    };
    frame.render_widget(header::of(model, palette, panels.header), panels.header);
    if let Some(area) = panels.members {
        if model.open.services {
            services::draw(frame, area, model, palette);
        } else {
            draw_members(frame, area, model, palette);
        }
    }
    if let Some(area) = panels.events {
        draw_events(frame, area, model, palette);
    }
    if let Some(area) = panels.explanation {
        draw_explanation(frame, area, model, palette);
    }
    if let Some(area) = panels.keys {
        draw_keys(frame, area, model, palette);
    }
    if model.open.help {
        draw_help(frame, area, palette);
    }
}

fn draw_too_small(frame: &mut Frame<'_>, area: Rect) {
    let Rect { width, height, .. } = area;
    let text = format!(
        "too small: {width} x {height}, at least {WIDTH_MIN} columns and {HEIGHT_MIN} lines are \
         needed"
    );
    frame.render_widget(Paragraph::new(text).wrap(Wrap { trim: true }), area);
}

fn titled(title: String, palette: Palette) -> Block<'static> {
    Block::new()
        .borders(Borders::TOP)
        .title(Line::styled(title, palette.title()))
}

fn draw_members(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let rows = model.rows();
    // The title and the headings take a line each.
    let room = usize::from(area.height.saturating_sub(2));
    let selected = model.position(&rows);
    let first = first_shown(selected.unwrap_or(0), rows.len(), room);
    let shown = &rows[first..rows.len().min(first + room)];
    let block = titled(title(model, (first, shown.len(), rows.len())), palette);
    if rows.is_empty() {
        let message = match model.table {
            None => "loading...",
            Some(_) if model.filter.is_empty() => "there are no members",
            Some(_) => "no member matches the filter; press Esc to clear it",
        };
        return frame.render_widget(Paragraph::new(message).block(block), area);
    }
    let members = model.table.as_ref().map_or(&[][..], |table| &table.members);
    let columns = fitting(area.width, members);
    let name_column = columns.iter().find(|(column, _)| *column == Column::Name);
    let name_width = name_column.map_or(0, |&(_, width)| width.into());
    let abbreviations = abbreviate(members.iter().map(Member::display_name), name_width);
    let row = |(position, member): (usize, &&Member)| {
        let name = member.display_name();
        let name = abbreviations.get(name).map_or(name, String::as_str);
        let row = Row::new(
            columns
                .iter()
                .map(|(column, _)| cell(*column, member, name, model, palette)),
        );
        match selected == Some(first + position) {
            true => row.style(palette.selected()),
            false => row,
        }
    };
    let headings = columns
        .iter()
        .map(|(column, _)| column.heading(model.order));
    let table = Table::new(
        shown.iter().enumerate().map(row),
        columns.iter().map(|(_, width)| *width),
    )
    .header(Row::new(headings.map(Line::from)).style(palette.title()))
    .column_spacing(GAP)
    .block(block);
    frame.render_widget(table, area);
}

/// The scroll offset that centres the selected row where possible.
fn first_shown(selected: usize, count: usize, room: usize) -> usize {
    selected
        .saturating_sub(room / 2)
        .min(count.saturating_sub(room))
}

/// `members 1 to 20 of 1000, by status, matching "web"`
fn title(model: &Model, (first, shown, of): (usize, usize, usize)) -> String {
    let (order, reversed) = model.order;
    let mut title = match shown {
        0 => "members".to_owned(),
        _ if shown == of => count(of, "member"),
        _ => format!("members {} to {} of {of}", first + 1, first + shown),
    };
    title.push_str(&format!(", by {}", order.as_str()));
    if reversed {
        title.push_str(" (reversed)");
    }
    if !model.filter.is_empty() {
        title.push_str(&format!(", matching \"{}\"", escape(&model.filter)));
    }
    title
}

fn draw_events(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let room = usize::from(area.height.saturating_sub(1));
    let first = model.events.len().saturating_sub(room);
    let lines: Vec<Line<'_>> = model
        .events
        .range(first..)
        .map(|line| Line::from(line.as_str()))
        .collect();
    let block = titled("events".into(), palette);
    let text = match lines.is_empty() {
        true => Text::styled("none yet", palette.dim()),
        false => Text::from(lines),
    };
    frame.render_widget(Paragraph::new(text).block(block), area);
}

fn draw_explanation(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let block = titled("explanation ([ and ] scroll, Esc closes)".into(), palette);
    let text = match (model.selected(), model.explanation()) {
        (None, _) => "no member is selected",
        (Some(_), None) => "loading...",
        (Some(_), Some(text)) => text,
    };
    let lines = u16::try_from(text.lines().count()).unwrap_or(u16::MAX);
    let paragraph = Paragraph::new(text)
        .wrap(Wrap { trim: false })
        .scroll((model.scroll.min(lines.saturating_sub(1)), 0))
        .block(block);
    frame.render_widget(paragraph, area);
}

fn draw_keys(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let line = match model.open.filter {
        true => Line::from(format!(
            "filter: {}_   Enter applies, Esc clears",
            escape(&model.filter)
        )),
        false => Line::styled(KEYS, palette.dim()),
    };
    frame.render_widget(Paragraph::new(line), area);
}

fn draw_help(frame: &mut Frame<'_>, area: Rect, palette: Palette) {
    let mut lines: Vec<Line<'_>> = HELP
        .iter()
        .map(|(keys, meaning)| Line::from(format!("{keys:<23}{meaning}")))
        .collect();
    lines.extend(
        [
            "",
            "phi: suspicion level (0 is healthy); a full bar is 10",
            "RTT: round-trip time; a full bar is the member's recent maximum",
            "in sync: members with the same member table as this node",
            "(maint): the member is in maintenance mode",
            "Esc closes this help",
        ]
        .map(Line::from),
    );
    let wanted = (74, lines.len() as u16 + 2);
    let (width, height) = (wanted.0.min(area.width), wanted.1.min(area.height));
    let position = Rect {
        x: area.x + (area.width - width) / 2,
        y: area.y + (area.height - height) / 2,
        width,
        height,
    };
    let title = Line::styled(" help ", palette.title());
    let block = Block::bordered()
        .title(title)
        .title_alignment(Alignment::Center);
    frame.render_widget(Clear, position);
    frame.render_widget(Paragraph::new(lines).block(block), position);
}

#[cfg(test)]
mod tests;
