//! `rumord man`: generates man pages from the help text.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, Command, ValueHint};
use clap_mangen::Man;

use crate::cli::{Failure, print};

/// The footer of each page.
const SOURCE: &str = concat!("rumord ", env!("CARGO_PKG_VERSION"));

/// Arguments of `rumord man`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Write one file per page to this directory instead of printing to stdout
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    dir: Option<PathBuf>,
}

/// A page of the manual.
struct Page {
    /// Such as `rumord-keys-list`.
    name: String,
    text: Vec<u8>,
}

/// Prints the man pages of all commands, or writes them to files.
///
/// # Errors
/// Stdout or a file cannot be written.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut root = crate::cli::command().disable_help_subcommand(true);
    root.build();
    let mut pages = Vec::new();
    render(&root, "", &mut pages)?;
    match &arguments.dir {
        Some(dir) => pages.iter().try_for_each(|page| write(dir, page)),
        None => {
            let text: Vec<u8> = pages.into_iter().flat_map(|page| page.text).collect();
            print(&String::from_utf8_lossy(&text))
        }
    }
}

fn render(command: &Command, prefix: &str, pages: &mut Vec<Page>) -> Result<(), Failure> {
    let name = format!("{prefix}{}", command.get_name());
    let mut text = Vec::new();
    Man::new(command.clone())
        .title(&name)
        .source(SOURCE)
        .manual("rumord manual")
        .render(&mut text)
        .map_err(|error| Failure {
            code: 1,
            message: format!("cannot generate the man page ({error}); use --help instead"),
        })?;
    // clap_mangen's title for the text after the options is not a conventional section name.
    let text = String::from_utf8_lossy(&text)
        .replace(".SH EXTRA", ".SH NOTES")
        .into_bytes();
    let child_prefix = format!("{name}-");
    pages.push(Page { name, text });
    command
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .try_for_each(|command| render(command, &child_prefix, pages))
}

fn write(dir: &Path, page: &Page) -> Result<(), Failure> {
    let path = dir.join(format!("{}.1", page.name));
    fs::write(&path, &page.text).map_err(|error| Failure {
        code: 1,
        message: format!(
            "cannot write {} ({error}); --dir must be an existing, writable directory",
            path.display()
        ),
    })
}
