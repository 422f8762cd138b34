//! The services view, which replaces the member list.

use std::ops::Range;

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Wrap};
use unicode_width::UnicodeWidthStr;

use super::{clipped, matching, range_title, titled, visible};
use crate::cli::client::requests::Instance;
use crate::cli::display::names::abbreviate;
use crate::cli::display::table::align;
use crate::cli::output::escape;
use crate::cli::service::groups::Group;
use crate::cli::top::model::Model;
use crate::cli::top::style::Palette;

/// The address column is hidden if it would leave less than this for the reason.
const REASON_MIN: usize = 24;

/// The visible part of a list.
struct List {
    title: String,
    /// The heading, and one line for each row.
    text: String,
    /// One style for each row.
    styles: Vec<Style>,
    /// The position of the selection among the visible rows.
    selected: usize,
}

pub(super) fn draw(frame: &mut Frame<'_>, area: Rect, model: &Model, palette: Palette) {
    let list = match &model.services.opened {
        None => services(area, model, palette),
        Some(name) => instances(name, area, model, palette),
    };
    let block = titled(list.title + &matching(model), palette);
    if list.styles.is_empty() {
        let paragraph = Paragraph::new(why_empty(model)).wrap(Wrap { trim: true });
        return frame.render_widget(paragraph.block(block), area);
    }

    let mut styles = list.styles;
    if let Some(style) = styles.get_mut(list.selected) {
        *style = style.patch(palette.selected());
    }
    let styles = std::iter::once(palette.title()).chain(styles);
    // The padding extends the highlight of the selected row to the edge.
    let line = |(text, style): (&str, Style)| {
        let padding = " ".repeat(usize::from(area.width).saturating_sub(text.width()));
        Line::styled(clipped(text, area.width) + &padding, style)
    };
    let lines: Vec<_> = list.text.lines().zip(styles).map(line).collect();
    frame.render_widget(Paragraph::new(lines).block(block), area);
}

fn why_empty(model: &Model) -> String {
    let services = &model.services;
    match (&services.catalog, &services.error) {
        (None, Some(message)) => escape(message),
        (None, None) => "loading...".into(),
        _ if !model.filter.is_empty() => "nothing matches the filter; press Esc to clear it".into(),
        _ if services.opened.is_some() => "no instance is left; press Esc to go back".into(),
        _ => "there are no services; register one with `rumord service add`".into(),
    }
}

fn services(area: Rect, model: &Model, palette: Palette) -> List {
    let (rows, selected) = model.services.service_rows(&model.filter);
    let range = visible(selected, rows.len(), area);
    let shown = &rows[range.clone()];

    let mut cells = vec![Group::HEADING.map(String::from)];
    cells.extend(shown.iter().map(|group| group.cells()));
    // The service name may take a third of the width.
    shorten(&mut cells, 0..1, area.width / 3);

    List {
        title: range_title("service", &range, rows.len()),
        text: align(&cells),
        styles: shown
            .iter()
            .map(|group| palette.service(group.status))
            .collect(),
        selected: selected - range.start,
    }
}

fn instances(name: &str, area: Rect, model: &Model, palette: Palette) -> List {
    let (rows, selected) = model.services.instance_rows(&model.filter);
    let range = visible(selected, rows.len(), area);
    let shown = &rows[range.clone()];

    let mut cells = vec![["ID", "MEMBER", "ADDRESS", "HEALTH", "REASON"].map(String::from)];
    cells.extend(shown.iter().map(|instance| {
        // The title names the service.
        let [_service, rest @ ..] = instance.cells();
        rest
    }));
    // The ID and the member may take a quarter of the width each.
    shorten(&mut cells, 0..2, area.width / 4);

    let mut text = align(&cells);
    let heading = text.lines().next().unwrap_or_default();
    // The reason is the last column, so the heading without that word is as wide as the other columns together.
    let width_needed = heading.len() - "REASON".len() + REASON_MIN;
    if width_needed > area.width.into() {
        let narrow = cells
            .into_iter()
            .map(|[id, member, _, health, reason]| [id, member, health, reason]);
        text = align(&narrow.collect::<Vec<_>>());
    }

    let healthy = model
        .services
        .opened_group()
        .map_or(0, |group| group.healthy);
    let count = range_title("instance", &range, rows.len());
    List {
        title: format!("{}: {healthy} healthy, {count}", escape(name)),
        text,
        styles: shown
            .iter()
            .map(|instance| {
                // An operator has taken it out of discovery, so its critical health is no cause for alarm.
                if instance.drained {
                    palette.dim()
                } else {
                    palette.health(instance.severity())
                }
            })
            .collect(),
        selected: selected - range.start,
    }
}

/// Abbreviates the names in `columns` to `width`.
fn shorten<const N: usize>(rows: &mut [[String; N]], columns: Range<usize>, width: u16) {
    for column in columns {
        let names: Vec<_> = rows.iter().map(|row| row[column].clone()).collect();
        let labels = abbreviate(names.iter().map(String::as_str), width.into());
        for row in rows.iter_mut() {
            if let Some(label) = labels.get(row[column].as_str()) {
                row[column].clone_from(label);
            }
        }
    }
}

/// Everything about `instance` that its row may have to cut off.
pub(super) fn details(instance: &Instance) -> String {
    let [_, id, member, address, health, reason] = instance.cells();
    let traffic = match instance.routable {
        true if instance.avoided => "is avoided for its member's faulty link",
        true => "receives traffic",
        false if instance.last_resort => "receives traffic only as a last resort",
        false => "receives no traffic",
    };
    let mut text = format!("{id} on {member} at {address} is {health} and {traffic}\n");
    if !instance.reason.is_empty() {
        text += &format!("reason: {reason}\n");
    }
    if !instance.tags.is_empty() {
        text += &format!("tags: {}\n", escape(&instance.tags.join(" ")));
    }
    for check in &instance.checks {
        let line = format!("check {} ({}): {}", check.id, check.kind, check.status);
        text += &(escape(&line) + "\n");
    }
    text
}
