//! The list of commands in `rumord --help`, grouped by task.

pub(super) mod completions;
pub(super) mod man;
#[cfg(all(test, feature = "locks"))]
mod reference;
pub(super) mod switching;

use std::fmt::Write as _;

use clap::Command;

/// Headings, with the names of their commands. A build without locks lacks some of them.
#[rustfmt::skip]
pub(super) const GROUPS: [(&str, &str); 7] = [
    ("Everyday", "members service doctor info top history"),
    ("Running an agent", "agent dev reload restart maintenance config"),
    ("Membership", "join leave forget tags wait ring"),
    ("Events and locks", "event watch query outbox lock locks voters"),
    ("Diagnosis", "explain reachability rtt bench"),
    ("Encryption", "keygen keys"),
    ("Help", "completions man version help"),
];
/// The description of the command that clap adds.
const HELP: &str = "Print this message or the help of a command";

/// Replaces clap's single list, because it has no headings for commands.
pub(super) fn group_commands(root: Command) -> Command {
    let styles = root.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let names = || GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    let width = names().map(str::len).max().unwrap_or_default();
    let mut list = format!("{header}Commands:{header:#}\n");
    // Writing to a string cannot fail. A line with one space separates the groups, because scripts that parse the help
    // take an empty line for the end of the list.
    for (heading, names) in GROUPS {
        let _ = writeln!(list, " \n {header}{heading}{header:#}");
        for name in names.split(' ') {
            let about = root.find_subcommand(name).and_then(Command::get_about);
            let about = about
                .map(ToString::to_string)
                .or((name == "help").then(|| HELP.into()));
            if let Some(about) = about {
                let _ = writeln!(list, "  {literal}{name:width$}{literal:#}  {about}");
            }
        }
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use crate::cli::command;

    #[test]
    fn every_command_is_listed_once() {
        let mut root = command();
        let help = root.render_help().to_string();
        for name in root.get_subcommands().map(clap::Command::get_name) {
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }
}
