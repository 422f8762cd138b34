//! `rumord top`: a live view of the cluster that fills the terminal.
//!
//! [`feed`] polls the agent, [`model`] holds the state without doing any I/O, and [`view`] draws
//! it.

mod actions;
mod columns;
mod events;
mod feed;
mod history;
mod model;
mod panels;
mod rows;
mod screen;
mod selection;
mod services;
mod style;
mod view;

use std::io::{self, IsTerminal};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;

use self::feed::Feed;
use self::model::{Model, Now, Step};
use self::rows::Order;
use self::screen::Screen;
use self::style::Palette;
use super::client::Target;
use super::display::colours;
use super::{EXIT_FAILED, Failure, interrupts};

/// Redraw interval while idle, which keeps the displayed ages current.
const REDRAW_PERIOD: Duration = Duration::from_secs(1);
/// Maximum number of messages handled between two frames, so that a flood of them cannot freeze the screen.
const BATCH_MAX: usize = 256;

/// Arguments of `rumord top`.
#[derive(Args, Debug)]
#[command(after_help = panels::LAYOUT_HELP)]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Initial sort order
    #[arg(long, value_enum, default_value_t = Order::Status)]
    sort: Order,
    /// Show only members whose name, address, status, tags or services contain this text
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    filter: String,
}

/// Input to the main loop.
#[derive(Debug)]
enum Message {
    /// An update for the model.
    Update(model::Update),
    /// SIGINT or SIGTERM.
    Interrupted,
    /// A background thread exited unexpectedly. The text names what it was reading.
    Ended(&'static str),
}

/// Shows the view until the user quits.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        let message = "stdin and stdout must be a terminal; use `rumord members --watch`, or \
                       `rumord watch --format json` in scripts";
        return Err(Failure::new(EXIT_FAILED, message));
    }
    let client = arguments.target.as_admin().rereading_client()?;
    // The first read, which does not block, reports an unreachable agent before the switch to the alternate screen.
    let table = client.table(0, Duration::ZERO)?;
    let mut model = Model::new(client.address(), arguments.sort, arguments.filter.clone());
    let started = Instant::now();
    model.update(model::Update::Table(table), now(started));
    let (sender, receiver) = channel();
    let interrupted = sender.clone();
    interrupts::watch(move || interrupted.send(Message::Interrupted).is_ok())?;
    let mut screen = Screen::enter()?;
    screen::read_keys(&sender)?;
    let feed = Feed::start(&client, &sender)?;
    let palette = Palette::new(colours::enabled(&io::stdout()));
    show(
        &mut screen,
        &mut model,
        (&feed, &receiver),
        (palette, started),
    )
}

fn now(started: Instant) -> Now {
    Now {
        elapsed: started.elapsed(),
        wall: SystemTime::now(),
    }
}

/// Draws a frame and applies the pending messages, until the user quits.
fn show(
    screen: &mut Screen,
    model: &mut Model,
    (feed, receiver): (&Feed, &Receiver<Message>),
    (palette, started): (Palette, Instant),
) -> Result<(), Failure> {
    loop {
        model.update(model::Update::Tick, now(started));
        screen.draw(|frame| view::draw(frame, model, palette))?;
        for message in batch(receiver) {
            match message {
                Message::Update(update) => {
                    if model.update(update, now(started)) == Step::Quit {
                        return Ok(());
                    }
                }
                Message::Interrupted => return Ok(()),
                Message::Ended(what) => {
                    let message = format!("stopped reading {what} unexpectedly; restart top");
                    return Err(Failure::new(EXIT_FAILED, message));
                }
            }
        }
        // The messages may have changed the member whose status is explained, which the feed has to poll.
        feed.explain(model.wanted_explanation());
    }
}

/// Returns the pending messages, waiting up to one redraw interval for the first.
fn batch(receiver: &Receiver<Message>) -> Vec<Message> {
    let first = match receiver.recv_timeout(REDRAW_PERIOD) {
        Ok(message) => message,
        Err(RecvTimeoutError::Timeout) => return Vec::new(),
        Err(RecvTimeoutError::Disconnected) => return vec![Message::Ended("everything")],
    };
    let rest = receiver.try_iter().take(BATCH_MAX);
    std::iter::once(first).chain(rest).collect()
}
