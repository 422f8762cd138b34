//! The state of the view, and how updates and key presses change it.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use ratatui::crossterm::event::KeyEvent;

use super::actions::Action;
use super::events::Event;
use super::history::Histories;
use super::rows::{Order, Sorting};
use super::selection::Move;
use super::services::{Catalog, Services};
use super::{actions, rows};
use crate::api::Problem;
use crate::cli::client::requests::{AgentInfo, Member, Table};

/// Events kept.
const EVENTS_MAX: usize = 200;
/// Longest filter, in characters.
const FILTER_MAX: usize = 64;

/// An input to the model.
#[derive(Debug)]
pub(super) enum Update {
    /// The member table.
    Table(Table),
    /// The agent's own state.
    AgentInfo(Box<AgentInfo>),
    /// The service instances, or an error message.
    Services(Result<Catalog, String>),
    /// The agent's problems, or `None` if they cannot be read.
    Problems(Option<Vec<Problem>>),
    /// New events.
    Events(Vec<Event>),
    /// The explanation of a member's status.
    Explained {
        member: String,
        /// The explanation, or an error message.
        text: String,
    },
    /// A request to the agent failed with this message.
    Lost(String),
    /// A key.
    Key(KeyEvent),
    /// Time has passed, or the terminal was resized.
    Tick,
}

/// The current monotonic and wall-clock time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    /// Since the program began.
    pub(super) elapsed: Duration,
    /// The time of day, which the agent's times are compared with.
    pub(super) wall: SystemTime,
}

/// Whether to keep running after an update.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Continue,
    Quit,
}

/// The panels that are open.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Open {
    pub(super) help: bool,
    /// The explanation, which says why the selected member or instance has its status.
    pub(super) explanation: bool,
    /// The services, in place of the members.
    pub(super) services: bool,
    /// The line in which a filter is typed.
    pub(super) filter: bool,
}

/// A lost connection to the agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lost {
    /// When the first request failed, measured as `Now::elapsed` is.
    pub(super) since: Duration,
    pub(super) reason: String,
}

#[derive(Debug)]
struct Explanation {
    member: String,
    text: String,
}

/// The complete state of the view.
#[derive(Debug)]
pub(super) struct Model {
    /// The agent's address.
    pub(super) url: String,
    /// The member table.
    pub(super) table: Option<Table>,
    /// The agent's own node.
    pub(super) own: Option<AgentInfo>,
    /// The services, and the selection among them.
    pub(super) services: Services,
    /// `None` while they are unknown.
    pub(super) problems: Option<Vec<Problem>>,
    /// Set while the agent is unreachable and the data is stale.
    pub(super) lost: Option<Lost>,
    /// Recent phi and RTT samples.
    pub(super) histories: Histories,
    /// The latest events, the oldest first.
    pub(super) events: VecDeque<Event>,
    /// The panels that are open.
    pub(super) open: Open,
    pub(super) sorting: Sorting,
    /// Text that the listed members must contain.
    pub(super) filter: String,
    /// The first line of the explanation that is shown.
    pub(super) scroll: u16,
    /// The present time.
    pub(super) now: Now,
    /// The selected member. It is kept by name, because its row moves.
    selected: Option<String>,
    /// The latest explanation, which may be of a member that is no longer selected.
    explanation: Option<Explanation>,
}

impl Model {
    /// An empty model for the agent at `url`.
    pub(super) fn new(url: String, order: Order, filter: String) -> Self {
        Model {
            url,
            table: None,
            own: None,
            services: Services::default(),
            problems: None,
            lost: None,
            histories: Histories::default(),
            events: VecDeque::new(),
            open: Open::default(),
            sorting: Sorting::by(order),
            filter,
            scroll: 0,
            now: Now {
                elapsed: Duration::ZERO,
                wall: SystemTime::UNIX_EPOCH,
            },
            selected: None,
            explanation: None,
        }
    }

    /// Applies an update.
    pub(super) fn update(&mut self, update: Update, now: Now) -> Step {
        self.now = now;
        match update {
            Update::Table(table) => {
                self.histories.take(&table.members, now.elapsed);
                self.table = Some(table);
                self.lost = None;
                self.keep_selection();
            }
            Update::AgentInfo(own) => self.own = Some(*own),
            Update::Services(services) => {
                self.services.update(services);
                self.keep_selection();
            }
            Update::Problems(problems) => self.problems = problems,
            Update::Events(events) => {
                self.events.extend(events);
                let surplus = self.events.len().saturating_sub(EVENTS_MAX);
                self.events.drain(..surplus);
            }
            Update::Explained { member, text } => {
                self.explanation = Some(Explanation { member, text })
            }
            Update::Lost(reason) => {
                // The header counts from the first of the failed requests.
                let since = self.lost.take().map_or(now.elapsed, |lost| lost.since);
                self.lost = Some(Lost { since, reason });
            }
            Update::Key(key) => {
                if let Some(action) = actions::of(key, self.open.filter) {
                    return self.act(action);
                }
            }
            Update::Tick => {}
        }
        Step::Continue
    }

    fn act(&mut self, action: Action) -> Step {
        match action {
            Action::Quit => return Step::Quit,
            Action::Close => return self.close(),
            Action::Services => {
                self.open.services = !self.open.services;
                self.open.explanation = false;
            }
            Action::Select(to) if self.open.services => {
                self.services.select(to, &self.filter);
                self.scroll = 0;
            }
            // In the list of services, this key opens the selected service to show its instances.
            Action::Explain if self.open.services && self.services.opened.is_none() => {
                self.services.open(&self.filter);
            }
            // The services have a fixed order, and a sort key must not reorder the member list while that is hidden.
            Action::Sort(_) if self.open.services => {}
            Action::Select(to) => self.select(to),
            Action::Sort(order) if order == self.sorting.order => {
                self.sorting = self.sorting.reversed()
            }
            Action::Sort(order) => self.sorting = Sorting::by(order),
            Action::Explain => {
                self.open.explanation = !self.open.explanation;
                self.scroll = 0;
            }
            Action::Scroll(lines) => self.scroll = self.scroll.saturating_add_signed(lines),
            Action::Help => self.open.help = !self.open.help,
            Action::BeginFilter => self.open.filter = true,
            Action::Type(character) => {
                if self.filter.chars().count() < FILTER_MAX && !character.is_control() {
                    self.filter.push(character);
                }
            }
            Action::Erase => {
                self.filter.pop();
            }
            Action::KeepFilter => self.open.filter = false,
            Action::DropFilter => {
                self.open.filter = false;
                self.filter.clear();
            }
        }

        self.keep_selection();
        Step::Continue
    }

    /// Closes the topmost panel or the filter, and quits if nothing is open.
    fn close(&mut self) -> Step {
        if self.open.help {
            self.open.help = false;
        } else if self.open.explanation {
            self.open.explanation = false;
        } else if !self.filter.is_empty() {
            self.filter.clear();
        } else if self.open.services && self.services.opened.is_some() {
            self.services.opened = None;
        } else if self.open.services {
            self.open.services = false;
        } else {
            return Step::Quit;
        }
        Step::Continue
    }

    /// The members that are shown, in their order.
    pub(super) fn rows(&self) -> Vec<&Member> {
        let members = self.table.as_ref().map_or(&[][..], |table| &table.members);
        rows::shown(members, &self.services, &self.filter, self.sorting)
    }

    /// The index of the selected member in `rows`.
    pub(super) fn position(&self, rows: &[&Member]) -> Option<usize> {
        let name = self.selected.as_deref()?;
        rows.iter().position(|row| row.name == name)
    }

    fn select(&mut self, to: Move) {
        let rows = self.rows();
        let position = self.position(&rows).unwrap_or(0);
        let chosen = to.apply(position, rows.len());
        self.selected = rows.get(chosen).map(|row| row.name.to_string());
        self.scroll = 0;
    }

    /// Selects the first member if the selected one is no longer listed.
    fn keep_selection(&mut self) {
        let rows = self.rows();
        if self.position(&rows).is_none() {
            self.selected = rows.first().map(|row| row.name.to_string());
        }
    }

    /// The name of the selected member.
    pub(super) fn selected(&self) -> Option<&str> {
        self.selected.as_deref()
    }

    /// The member whose explanation should be fetched. An instance's explanation needs no request, because its details
    /// come with the services.
    pub(super) fn wanted_explanation(&self) -> Option<&str> {
        let is_shown = self.open.explanation && !self.open.services;
        if is_shown { self.selected() } else { None }
    }

    /// The selected member's explanation, once it has arrived.
    pub(super) fn explanation(&self) -> Option<&str> {
        let Explanation { member, text } = self.explanation.as_ref()?;
        (Some(member.as_str()) == self.selected()).then_some(text)
    }
}

#[cfg(test)]
pub(super) mod tests;
