//! The header: member and service counts, convergence and the problems.

use ratatui::layout::Rect;
use ratatui::text::{Line, Span, Text};
use ratatui::widgets::Paragraph;

use super::super::columns::short;
use super::super::model::{Lost, Model};
use super::super::style::Palette;
use super::clipped;
use crate::api::{Agreement, Problem};
use crate::cli::display::names;
use crate::cli::output::{count, escape, local_health};
use crate::cli::service::groups::{self, Status};

/// Width of the convergence gauge.
const GAUGE_WIDTH: usize = 10;
/// Maximum number of lagging members listed.
const LAGGARDS_NAMED: usize = 3;
/// Maximum number of services listed as down.
const DOWN_NAMED: usize = 3;

/// The number of lines that the header needs for services and problems.
pub(super) fn extra_lines(model: &Model) -> usize {
    usize::from(!model.services.groups().is_empty()) + model.problems.as_ref().map_or(0, Vec::len)
}

/// Renders the header to fit the height of `area`.
pub(super) fn of(model: &Model, palette: Palette, area: Rect) -> Paragraph<'static> {
    let lost = model
        .lost
        .as_ref()
        .map(|lost| lost_line(lost, model, palette));
    // In a single line, a lost connection comes first, because everything else is stale then.
    if area.height <= 1 {
        return Paragraph::new(lost.unwrap_or_else(|| compact_line(model, palette)));
    }

    let mut lines = vec![
        identity_line(model, palette),
        cluster_line(model, palette),
        lost.unwrap_or_else(|| node_line(model, palette)),
    ];
    if !model.services.groups().is_empty() {
        lines.push(services_line(model, palette));
    }

    // The most urgent problems come first, and those that do not fit are cut off.
    let problems = model.problems.iter().flatten().take(area.height.into());
    lines.extend(problems.map(|problem| {
        Line::styled(
            clipped(&escape(&format!("! {problem}")), area.width),
            severity(problem, palette),
        )
    }));
    Paragraph::new(Text::from(lines))
}

/// The title of the most urgent problem, if there is one, followed by the [`cluster_line`].
fn compact_line(model: &Model, palette: Palette) -> Line<'static> {
    let mut line = cluster_line(model, palette);
    if let Some(first) = model.problems.iter().flatten().next() {
        let title = Span::styled(escape(&first.title) + "  ", severity(first, palette));
        line.spans.insert(0, title);
    }
    line
}

fn lost_line(lost: &Lost, model: &Model, palette: Palette) -> Line<'static> {
    let ago = short(model.now.elapsed.saturating_sub(lost.since));
    // An error reads "cause; remedy". The remedy is omitted, because top retries by itself.
    let reason = lost.reason.split(';').next().unwrap_or_default();
    let text = format!("DISCONNECTED for {ago}, retrying: {}", escape(reason));
    Line::styled(text, palette.alarm())
}

/// `rumord top  cluster lab  node n1 ready 0.1.0  http://127.0.0.1:7481`
fn identity_line(model: &Model, palette: Palette) -> Line<'static> {
    let mut parts = vec![Span::styled("rumord top", palette.title())];
    if let Some(table) = &model.table {
        parts.push(Span::raw(format!("  cluster {}", escape(&table.cluster))));
    }
    if let Some(own) = &model.own {
        let style = match own.readiness.as_str() {
            "ready" => palette.good(),
            _ => palette.alarm(),
        };
        parts.push(Span::raw(format!("  node {} ", escape(&own.name))));
        parts.push(Span::styled(escape(&own.readiness), style));
        parts.push(Span::raw(format!(" {}", escape(&own.version))));
    }
    parts.push(Span::raw(format!("  {}", model.url)));
    Line::from(parts)
}

/// `5 alive  0 suspect  0 dead  0 left  in sync ██████████ 5 of 5`
fn cluster_line(model: &Model, palette: Palette) -> Line<'static> {
    let mut parts = Vec::new();
    if let Some(table) = &model.table {
        let counts = table.counts;
        for (count, status) in [
            (counts.alive, "alive"),
            (counts.suspect, "suspect"),
            (counts.dead, "dead"),
            (counts.left, "left"),
        ] {
            let style = match count {
                0 => palette.dim(),
                _ => palette.status(status),
            };
            parts.push(Span::styled(format!("{count} {status}"), style));
            parts.push(Span::raw("  "));
        }
    }

    if let Some(own) = &model.own {
        parts.extend(agreement(&own.agreement, palette));
    }
    Line::from(parts)
}

/// `4 services:  1 passing  1 degraded  2 down (api, db)`
fn services_line(model: &Model, palette: Palette) -> Line<'static> {
    let services = &model.services;
    let is_complete = services
        .catalog
        .as_ref()
        .is_none_or(|catalog| catalog.complete);
    let caveat = match (&services.error, is_complete) {
        (Some(_), _) => " (out of date)",
        (None, false) => " (incomplete)",
        (None, true) => "",
    };
    let total = count(services.groups().len(), "service");
    let mut parts = vec![Span::raw(format!("{total}{caveat}:"))];

    for status in [Status::Passing, Status::Degraded, Status::Down] {
        let named = groups::names(services.groups(), status);
        let mut text = format!("{} {}", named.len(), status.as_str());
        if status == Status::Down && !named.is_empty() {
            text += &format!(" ({})", names::list(&named, DOWN_NAMED));
        }
        let style = if named.is_empty() {
            palette.dim()
        } else {
            palette.service(status)
        };
        parts.extend([Span::raw("  "), Span::styled(text, style)]);
    }
    Line::from(parts)
}

/// `in sync ████████░░ 4 of 5, waiting for n3`: how many of the alive members have the same member table as the agent.
fn agreement(agreement: &Agreement, palette: Palette) -> [Span<'static>; 3] {
    let Agreement { agree, alive, .. } = *agreement;
    let full = (GAUGE_WIDTH * agree).checked_div(alive).unwrap_or(0);
    let full = full.min(GAUGE_WIDTH);
    let gauge = "█".repeat(full) + &"░".repeat(GAUGE_WIDTH - full);
    let style = if agreement.converged {
        palette.good()
    } else {
        palette.status("suspect")
    };

    let lagging = if agreement.laggards.is_empty() {
        String::new()
    } else {
        format!(
            ", waiting for {}",
            names::list(&agreement.laggards, LAGGARDS_NAMED)
        )
    };
    [
        Span::raw("in sync "),
        Span::styled(gauge, style),
        Span::raw(format!(" {agree} of {alive}{lagging}")),
    ]
}

/// `no problems  encryption: off  local health: good`
fn node_line(model: &Model, palette: Palette) -> Line<'static> {
    let Some(own) = &model.own else {
        return Line::default();
    };
    let verdict = match model.problems.as_deref() {
        None => Span::raw("problems unknown"),
        Some([]) => Span::styled("no problems", palette.good()),
        Some(all @ [first, ..]) => {
            Span::styled(count(all.len(), "problem"), severity(first, palette))
        }
    };
    // `sealing` is gossip encryption, and `primary` the ID of the key that encrypts.
    let encryption = match &own.sealing.primary {
        Some(key) => escape(&format!("{} ({key})", own.sealing.mode)),
        None => "off".to_owned(),
    };
    let facts = format!(
        "  encryption: {encryption}  {}",
        local_health(own.local_health)
    );
    Line::from_iter([verdict, Span::styled(facts, palette.dim())])
}

fn severity(problem: &Problem, palette: Palette) -> ratatui::style::Style {
    match &*problem.severity {
        "critical" => palette.alarm(),
        _ => palette.status("suspect"),
    }
}
