//! Rendering. A frame is a pure function of the model and the terminal size.

mod header;
mod services;

use std::ops::Range;

use ratatui::Frame;
use ratatui::layout::{Alignment, Rect};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Borders, Clear, Paragraph, Row, Table, Wrap};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::actions::HELP;
use super::columns::{Column, GAP, cell, fitting};
use super::events;
use super::model::Model;
use super::panels::{HEIGHT_MIN, Panels, WIDTH_MIN};
use super::style::Palette;
use crate::cli::client::requests::Member;
use crate::cli::display::names::abbreviate;
use crate::cli::output::{count, escape};

/// Key hints. The first of a list that fits is shown.
const MEMBER_KEYS: [&str; 3] = [
    "q quit  ? help  / filter  Enter explain  v services  sort: s status  n name  p phi  t RTT  \
     c change",
    "q quit  ? help  / filter  Enter explain  v services  s n p t c sort",
    "q quit  ? help  / filter  v services",
];
const SERVICE_KEYS: [&str; 2] = [
    "q quit  ? help  / filter  Enter instances  v members",
    "q quit  ? help  Enter open  v members",
];
const INSTANCE_KEYS: [&str; 2] = [
    "q quit  ? help  / filter  Enter details  Esc services  v members",
    "q quit  ? help  Enter details  Esc back",
];

/// Draws one frame.
pub(super) fn draw(frame: &mut Frame<'_>, model: &Model, palette: Palette) {
    let area = frame.area();
    let extra = header::extra_lines(model);
    let Some(panels) = Panels::new(area, model.open.explanation, model.open.filter, extra) else {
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

/// The frame of a panel: a top border with its title.
fn titled(title: String, palette: Palette) -> Block<'static> {
    Block::new()
        .borders(Borders::TOP)
        .title(Line::styled(title, palette.title()))
}

fn draw_members(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let rows = model.rows();
    let selected = model.position(&rows);
    let range = visible(selected.unwrap_or(0), rows.len(), area);
    let block = titled(title(model, &range, rows.len()), palette);
    let first = range.start;
    let shown = &rows[range];

    if rows.is_empty() {
        let message = match model.table {
            None => "loading...",
            Some(_) if model.filter.is_empty() => "there are no members",
            Some(_) => "no member matches the filter; press Esc to clear it",
        };
        return frame.render_widget(Paragraph::new(message).block(block), area);
    }

    // Widths and abbreviations depend on all members, so that they do not change with scrolling or the filter.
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
        if selected == Some(first + position) {
            row.style(palette.selected())
        } else {
            row
        }
    };

    let headings = columns
        .iter()
        .map(|(column, _)| column.heading(model.sorting));
    let table = Table::new(
        shown.iter().enumerate().map(row),
        columns.iter().map(|(_, width)| *width),
    )
    .header(Row::new(headings.map(Line::from)).style(palette.title()))
    .column_spacing(GAP)
    .block(block);
    frame.render_widget(table, area);
}

/// The rows that fit `area`, with the selected one in the middle where possible.
fn visible(selected: usize, count: usize, area: Rect) -> Range<usize> {
    // The title and the headings take a line each.
    let room = usize::from(area.height.saturating_sub(2));
    let first = selected
        .saturating_sub(room / 2)
        .min(count.saturating_sub(room));
    first..count.min(first + room)
}

/// `members 1 to 20 of 1000, by status, matching "web"`
fn title(model: &Model, range: &Range<usize>, total: usize) -> String {
    let order = model.sorting.order;
    let reversed = if model.sorting.is_reversed {
        " (reversed)"
    } else {
        ""
    };
    let rows = range_title("member", range, total);
    format!("{rows}, by {}{reversed}{}", order.as_str(), matching(model))
}

/// `3 members` or `members 1 to 20 of 1000`
fn range_title(noun: &str, range: &Range<usize>, total: usize) -> String {
    match range.len() {
        0 => format!("{noun}s"),
        shown if shown == total => count(total, noun),
        _ => format!("{noun}s {} to {} of {total}", range.start + 1, range.end),
    }
}

/// The end of a title, which names the filter if there is one.
fn matching(model: &Model) -> String {
    if model.filter.is_empty() {
        String::new()
    } else {
        format!(", matching \"{}\"", escape(&model.filter))
    }
}

/// Cuts `text` to `width` columns, and marks the cut.
fn clipped(text: &str, width: u16) -> String {
    let width = usize::from(width);
    if text.width() <= width {
        return text.into();
    }
    let mut used = 0;
    let kept = text.chars().take_while(|character| {
        used += character.width().unwrap_or(0);
        // The last column is left for the ellipsis.
        used < width
    });
    kept.chain(['…']).collect()
}

fn draw_events(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    // The title takes one line.
    let room = usize::from(area.height.saturating_sub(1));
    let first = model.events.len().saturating_sub(room);
    let lines: Vec<Line<'_>> = events::lines(model.events.range(first..), area.width.into())
        .iter()
        .map(|line| Line::from(clipped(line, area.width)))
        .collect();
    let block = titled("events (UTC)".into(), palette);
    let text = if lines.is_empty() {
        Text::styled("none yet", palette.dim())
    } else {
        Text::from(lines)
    };
    frame.render_widget(Paragraph::new(text).block(block), area);
}

/// Draws the details of the selected instance, or in the member list the agent's explanation of a member's status.
fn draw_explanation(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let block = titled("explanation ([ and ] scroll, Esc closes)".into(), palette);
    // The outer option is `None` in the member list, and the inner one if no instance is selected.
    let details = model.open.services.then(|| {
        let (rows, selected) = model.services.instance_rows(&model.filter);
        rows.get(selected).map(|row| services::details(row))
    });
    let text = match (&details, model.selected(), model.explanation()) {
        (Some(details), ..) => details.as_deref().unwrap_or("no instance is selected"),
        (_, None, _) => "no member is selected",
        (.., None) => "loading...",
        (.., Some(text)) => text,
    };
    let lines = u16::try_from(text.lines().count()).unwrap_or(u16::MAX);
    let paragraph = Paragraph::new(text)
        .wrap(Wrap { trim: false })
        .scroll((model.scroll.min(lines.saturating_sub(1)), 0))
        .block(block);
    frame.render_widget(paragraph, area);
}

fn draw_keys(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let hints = match (model.open.services, &model.services.opened) {
        (false, _) => &MEMBER_KEYS[..],
        (true, None) => &SERVICE_KEYS,
        (true, Some(_)) => &INSTANCE_KEYS,
    };
    let hint = hints.iter().find(|hint| hint.len() <= area.width.into());
    let line = if model.open.filter {
        Line::from(format!(
            "filter: {}_   Enter applies, Esc clears",
            escape(&model.filter)
        ))
    } else {
        Line::styled(*hint.unwrap_or(&""), palette.dim())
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
            "healthy: instances that discovery returns; a service with none is down",
            "Esc closes this help",
        ]
        .map(Line::from),
    );

    // The longest line fits in 74 columns, with the border. The border also adds two lines.
    let width = area.width.min(74);
    let height = area.height.min(lines.len() as u16 + 2);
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
