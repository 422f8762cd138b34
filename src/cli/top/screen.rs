//! Terminal setup and restoration.

use std::io;
use std::panic;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::thread;

use ratatui::crossterm::event::{self, Event};
use ratatui::{DefaultTerminal, Frame};

use super::Message;
use super::model::Update;
use crate::cli::{EXIT_FAILED, Failure};

/// The terminal in full-screen mode. It is restored on drop, and before a panic is printed.
pub(super) struct Screen(DefaultTerminal);

/// Whether the terminal has been restored. Restoring it twice would move the cursor back, so that later output
/// overwrites earlier output.
static RESTORED: AtomicBool = AtomicBool::new(false);

impl Screen {
    /// Switches to raw mode and the alternate screen.
    ///
    /// # Errors
    /// The terminal does not support this. It is left unchanged.
    pub(super) fn enter() -> Result<Self, Failure> {
        let terminal = ratatui::try_init().map_err(|error| {
            ratatui::restore();
            unusable(&error)
        })?;
        // `try_init` has installed a panic hook that restores the terminal, and can run on any thread. The wrapper
        // records that, so that the main thread neither draws nor restores afterwards.
        let restore = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            RESTORED.store(true, Ordering::SeqCst);
            restore(panic);
        }));
        Ok(Screen(terminal))
    }

    /// Draws a frame at the terminal's current size.
    ///
    /// # Errors
    /// The terminal was closed or already restored.
    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> Result<(), Failure> {
        if RESTORED.load(Ordering::SeqCst) {
            let message = "a background thread panicked (see above); restart top";
            return Err(Failure::new(EXIT_FAILED, message));
        }
        self.0
            .draw(draw)
            .map(drop)
            .map_err(|error| unusable(&error))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if !RESTORED.swap(true, Ordering::SeqCst) {
            ratatui::restore();
        }
    }
}

fn unusable(error: &io::Error) -> Failure {
    let message = format!("the terminal cannot be used ({error}); try `rumord members --watch`");
    Failure::new(EXIT_FAILED, message)
}

/// Reads key presses and resize events on a separate thread.
///
/// # Errors
/// A thread cannot be spawned.
pub(super) fn read_keys(sender: &Sender<Message>) -> Result<(), Failure> {
    let sender = sender.clone();
    let read = move || {
        while let Ok(event) = event::read() {
            let update = match event {
                Event::Key(key) => Update::Key(key),
                // Any other event, such as a resize, only causes a redraw.
                _ => Update::Tick,
            };
            if sender.send(Message::Update(update)).is_err() {
                return;
            }
        }
        // Sending fails only if the main loop has exited.
        let _ = sender.send(Message::Ended("the keyboard"));
    };
    let spawned = thread::Builder::new().name("keys".into()).spawn(read);
    let refuse = |error| Failure::new(EXIT_FAILED, format!("cannot start a thread ({error})"));
    spawned.map(drop).map_err(refuse)
}

#[cfg(test)]
mod tests;
