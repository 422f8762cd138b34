//! Layout and contents of the member table's columns.
//!
//! Phi is the failure detector's suspicion level of a member, and RTT the round-trip time to it.

use std::time::{Duration, SystemTime};

use ratatui::text::{Line, Span};

use super::history::SAMPLES_MAX;
use super::model::Model;
use super::rows::{Order, Sorting};
use super::services::Services;
use super::style::Palette;
use crate::cli::client::requests::Member;
use crate::cli::display::table::tag_labels;
use crate::cli::output::{escape, or_dash};

/// Space between columns.
pub(super) const GAP: u16 = 2;
/// Names may use this many characters or half of the terminal, whichever is more.
const NAME_WIDTH: u16 = 32;
/// The length of the longest IPv6 address with brackets and a port.
const ADDRESS_MAX: usize = 47;
/// Minimum width of the tags column, which is that of its title.
const TAGS_MIN: u16 = 17;

/// A column of the member table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Column {
    Name,
    Status,
    Phi,
    Rtt,
    /// The time since the member's status last changed.
    Since,
    Address,
    /// A sparkline of recent values, as is `RttBars`.
    PhiBars,
    RttBars,
    Tags,
}

/// Display order, from left to right.
const DISPLAY_ORDER: [Column; 9] = [
    Column::Name,
    Column::Address,
    Column::Status,
    Column::Since,
    Column::Phi,
    Column::PhiBars,
    Column::Rtt,
    Column::RttBars,
    Column::Tags,
];

/// Columns are dropped from the end of this list until the rest fit. The first [`ALWAYS_SHOWN`] stay in any case.
const BY_PRIORITY: [Column; 9] = [
    Column::Name,
    Column::Status,
    Column::Phi,
    Column::Rtt,
    Column::Since,
    Column::Address,
    Column::PhiBars,
    Column::RttBars,
    Column::Tags,
];
const ALWAYS_SHOWN: usize = 3;

impl Column {
    const fn title(self) -> &'static str {
        match self {
            Column::Name => "NAME",
            Column::Status => "STATUS",
            Column::Phi => "PHI",
            Column::Rtt => "RTT",
            Column::Since => "SINCE",
            Column::Address => "ADDRESS",
            Column::PhiBars => "PHI HISTORY",
            Column::RttBars => "RTT HISTORY",
            Column::Tags => "SERVICES AND TAGS",
        }
    }

    /// The order by which this column is sorted.
    const fn order(self) -> Option<Order> {
        match self {
            Column::Name => Some(Order::Name),
            Column::Status => Some(Order::Status),
            Column::Phi => Some(Order::Phi),
            Column::Rtt => Some(Order::Rtt),
            Column::Since => Some(Order::Change),
            _ => None,
        }
    }

    /// The heading, with a mark on the column by which the members are sorted.
    pub(super) fn heading(self, sorting: Sorting) -> String {
        let mark = match (self.order() == Some(sorting.order), sorting.is_reversed) {
            (false, _) => "",
            (true, false) => "↓",
            (true, true) => "↑",
        };
        format!("{}{mark}", self.title())
    }

    /// The width that the column needs in a terminal that is `terminal` characters wide.
    fn width(self, members: &[Member], terminal: u16) -> u16 {
        // The width of the longest cell, up to `limit`. The title and its sort mark always fit.
        let longest = |length: &dyn Fn(&Member) -> usize, limit: usize| {
            let longest = members.iter().map(length).max().unwrap_or(0);
            u16::try_from(longest.min(limit).max(self.title().len() + 1)).unwrap_or(u16::MAX)
        };

        match self {
            Column::Name => {
                // A long name must not push out the other columns that are always shown.
                let required = [Column::Status, Column::Phi]
                    .map(|column| GAP + column.width(members, terminal));
                let room = terminal.saturating_sub(required.iter().sum());
                let limit = NAME_WIDTH.max(terminal / 2).min(room);
                longest(&|member| member.display_name().len(), limit.into())
            }
            Column::Address => {
                let length = |member: &Member| or_dash(member.address).len();
                longest(&length, ADDRESS_MAX)
            }
            Column::Status => longest(&|member| status(member).len(), "suspect (maint)".len()),
            Column::Since => "365d23h".len() as u16,
            Column::Phi => "1000.0".len() as u16,
            Column::Rtt => "1000.0ms".len() as u16,
            Column::PhiBars | Column::RttBars => SAMPLES_MAX as u16,
            Column::Tags => TAGS_MIN,
        }
    }
}

/// The columns that fit `width`, from left to right, with their widths.
pub(super) fn fitting(width: u16, members: &[Member]) -> Vec<(Column, u16)> {
    let mut used = 0;
    let mut kept = Vec::new();
    for (number, column) in BY_PRIORITY.into_iter().enumerate() {
        let gap = if number > 0 { GAP } else { 0 };
        let needed = used + gap + column.width(members, width);
        if number >= ALWAYS_SHOWN && needed > width {
            break;
        }
        used = needed;
        kept.push(column);
    }

    // The tags take whatever width is left.
    let column_width = |column: Column| match column {
        Column::Tags => TAGS_MIN + width.saturating_sub(used),
        _ => column.width(members, width),
    };
    DISPLAY_ORDER
        .into_iter()
        .filter(|column| kept.contains(column))
        .map(|column| (column, column_width(column)))
        .collect()
}

/// The cell of `member` in `column`. `name` is its name, abbreviated to fit.
pub(super) fn cell(
    column: Column,
    member: &Member,
    name: &str,
    model: &Model,
    palette: Palette,
) -> Line<'static> {
    let text = match column {
        // Highlight the agent that top is connected to.
        Column::Name if member.local => {
            return Span::styled(escape(name), palette.title()).into();
        }
        Column::Name => escape(name),
        Column::Address => or_dash(member.address),
        Column::Status => {
            let style = palette.status(&member.status);
            return Span::styled(status(member), style).into();
        }
        Column::Phi => format!("{:>5.1}", member.phi),
        Column::Rtt => member
            .rtt_ms
            .map_or("-".into(), |rtt| format!("{rtt:.1}ms")),
        Column::Since => age(&member.since, model.now.wall),
        Column::PhiBars => {
            return Span::styled(model.histories.phi(&member.name), palette.bars()).into();
        }
        Column::RttBars => {
            return Span::styled(model.histories.rtt(&member.name), palette.bars()).into();
        }
        Column::Tags => labels(member, &model.services),
    };
    Line::from(text)
}

fn status(member: &Member) -> String {
    let suffix = member.maintenance.as_ref().map_or("", |_| " (maint)");
    escape(&member.status) + suffix
}

/// The text of the tags column: the maintenance, the critical services, the other services and the tags, in this order.
fn labels(member: &Member, services: &Services) -> String {
    // The instances of a member that is dead or in maintenance are critical for that reason, which the status column
    // already shows.
    let is_running = member.status != "dead" && member.maintenance.is_none();
    let critical = services.critical_on(&member.name).filter(|_| is_running);
    let critical = critical.map(|service| format!("{service}:critical"));
    let maintenance = member.maintenance.iter();
    let maintenance = maintenance.map(|window| format!("maintenance until {}", window.until));
    let services = member.services.iter();
    let services = services.map(|service| format!("{}:{}", service.name, service.port));
    let tags = tag_labels(&member.tags);
    let all: Vec<String> = maintenance
        .chain(critical)
        .chain(services)
        .chain(tags)
        .collect();
    escape(&all.join(" "))
}

/// The age of a timestamp, such as `12s`, `4m07s` or `5d03h`, or `-` if it is invalid.
pub(super) fn age(since: &str, now: SystemTime) -> String {
    let Ok(since) = humantime::parse_rfc3339(since) else {
        return "-".into();
    };
    // The agent's clock may be ahead of the one here.
    short(now.duration_since(since).unwrap_or_default())
}

/// Formats a duration in its two largest units.
pub(super) fn short(length: Duration) -> String {
    let seconds = length.as_secs();
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;

    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m{:02}s", seconds % 60),
        (0, _, _) => format!("{hours}h{:02}m", minutes % 60),
        _ => format!("{days}d{:02}h", hours % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::super::model::tests::member;
    use super::*;

    fn fit(width: u16) -> Vec<Column> {
        let members = [member("web-17", "alive")];
        let columns = fitting(width, &members);
        columns.into_iter().map(|(column, _)| column).collect()
    }

    #[test]
    fn columns_are_dropped_by_priority() {
        assert_eq!(fit(200), DISPLAY_ORDER);
        let mut last = DISPLAY_ORDER.len();
        let mut lost = Vec::new();
        for width in (0..200).rev() {
            let kept = fit(width);
            if kept.len() < last {
                assert_eq!(kept.len() + 1, last, "one at a time");
                lost.push(BY_PRIORITY[kept.len()]);
                last = kept.len();
            }
        }
        let expected: Vec<Column> = BY_PRIORITY[ALWAYS_SHOWN..].iter().rev().copied().collect();
        assert_eq!(lost, expected);
        assert_eq!(fit(0), [Column::Name, Column::Status, Column::Phi]);
    }

    #[test]
    fn ages_are_short_and_never_negative() {
        let at = |text: &str| humantime::parse_rfc3339(text).expect("a time");
        let now = at("2026-01-10T00:00:00Z");
        for (since, shown) in [
            ("2026-01-10T00:00:09.000Z", "0s"),
            ("2026-01-09T23:59:48.100Z", "11s"),
            ("2026-01-09T23:55:53Z", "4m07s"),
            ("2026-01-09T20:55:00Z", "3h05m"),
            ("2026-01-04T21:00:00Z", "5d03h"),
            ("never", "-"),
        ] {
            assert_eq!(age(since, now), shown, "{since}");
        }
    }

    #[test]
    fn labels_show_services_tags_and_maintenance_escaped() {
        let mut member = member("n1", "alive");
        member
            .tags
            .0
            .to_mut()
            .insert("zone".into(), "a\u{1b}[2J".into());
        assert_eq!(
            labels(&member, &Services::default()),
            "web:80 zone=a\\u{1b}[2J"
        );
        member.services.clear();
        member.tags.0.to_mut().remove("zone");
        let until = "2026-01-01T00:01:00.000Z".to_owned();
        member.maintenance = Some(crate::api::Maintenance {
            until,
            reason: "".into(),
        });
        assert_eq!(
            labels(&member, &Services::default()),
            "maintenance until 2026-01-01T00:01:00.000Z"
        );
    }
}
