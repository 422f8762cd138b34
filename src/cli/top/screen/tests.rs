//! The terminal is restored after a panic.

use ratatui::widgets::Paragraph;
use support::terminal::{self, Terminal};

use super::*;

#[test]
#[ignore = "needs a terminal: the test below runs it on one"]
fn panics_on_a_terminal() {
    let mut screen = Screen::enter().expect("a terminal");
    let draw = |frame: &mut Frame<'_>| {
        frame.render_widget(Paragraph::new("the view"), frame.area());
    };
    screen.draw(draw).expect("a terminal");
    panic!("as it may happen");
}

#[test]
#[ignore = "needs tmux"]
fn a_panic_restores_the_terminal_and_stays_readable() {
    let program = std::env::current_exe().expect("it has a path");
    let test = "cli::top::screen::tests::panics_on_a_terminal";
    let script = format!(
        "RUST_BACKTRACE=0 {} --ignored --exact {test} --nocapture; \
         echo ended with $?; stty -a; exec cat",
        program.display()
    );
    let terminal = Terminal::open(&script, (100, 40));
    terminal.wait_for("its end", |screen| {
        screen.contains("ended with 101")
            && screen.contains("as it may happen")
            && !screen.contains("the view")
            && terminal::is_restored(screen)
    });
}
