//! Generates the manual's command reference from the definitions of the command line.

use std::{env, fs};

use clap::{Arg, Command};

use super::GROUPS;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md");
const REGENERATE: &str = "REGENERATE=1 cargo test --lib generated_";
/// The heading of the options that all clients of an agent share.
const CONNECTION: &str = "Connection options";

fn page() -> String {
    let mut root = crate::cli::command().disable_help_subcommand(true);
    root.build();
    let arguments = |name| root.find_subcommand(name).expect(name).get_arguments();
    // The flags of `agent` that are settings have a help heading.
    let settings =
        Vec::from_iter(arguments("agent").filter(|argument| argument.get_help_heading().is_some()));
    let mut index = String::from("\n| Task | Commands |\n|---|---|\n");
    // `info` stands for any command that has the connection options.
    let mut text = format!("\n## {CONNECTION}\n")
        + &table(arguments("info").filter(|argument| is_connection(argument)));
    for (heading, names) in GROUPS {
        let commands = names
            .split(' ')
            .filter_map(|name| root.find_subcommand(name));
        let links = commands
            .clone()
            .map(|command| format!("[`{command}`](#rumord-{command})"));
        index += &format!("| {heading} | {} |\n", Vec::from_iter(links).join(", "));
        text.extend(commands.map(|command| section(command, "##", &settings)));
    }
    index + &text
}

/// Describes `command` and its subcommands. The `settings` have a page of their own.
fn section(command: &Command, level: &str, settings: &[&Arg]) -> String {
    let name = command.get_bin_name().expect("a built command");
    let about = sentence(command.get_about().expect("a description").to_string());
    let usage = command
        .clone()
        .render_usage()
        .to_string()
        .replace("Usage:", "");
    let usage = Vec::from_iter(usage.lines().map(str::trim)).join("\n");
    let mut text = format!("\n{level} `{name}`\n\n{about}\n\n```text\n{usage}\n```\n");
    // A flag counts as a setting if it has the help text of one.
    let is_setting = |argument: &Arg| {
        settings
            .iter()
            .any(|setting| setting.get_help() == argument.get_help())
    };
    text += &table(
        command
            .get_arguments()
            .filter(|argument| !is_connection(argument) && !is_setting(argument)),
    );
    if command.get_arguments().any(is_setting) {
        text += "\nIt takes the agent's [settings](settings.md#reference) as flags.\n";
    }
    if command.get_arguments().any(is_connection) {
        text += "\nIt takes the [connection options](#connection-options).\n";
    }
    let notes = command.get_after_long_help().or(command.get_after_help());
    for paragraph in notes
        .map(ToString::to_string)
        .iter()
        .flat_map(|paragraph| paragraph.split("\n\n"))
    {
        if paragraph.contains('\n') || paragraph.starts_with("Example") {
            text += &format!("\n```text\n{paragraph}\n```\n");
        } else {
            text += &format!("\n{}\n", sentence(paragraph.into()));
        }
    }
    let shown = command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set());
    text + &String::from_iter(shown.map(|subcommand| section(subcommand, "###", settings)))
}

fn is_connection(argument: &Arg) -> bool {
    argument.get_help_heading() == Some(CONNECTION)
}

fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    // `--json` is short for `--format json`, which has its own row.
    let is_universal =
        |argument: &Arg| matches!(argument.get_long(), Some("help" | "version" | "json"));
    match String::from_iter(
        arguments
            .filter(|argument| !argument.is_hide_set() && !is_universal(argument))
            .map(row),
    ) {
        rows if rows.is_empty() => rows,
        rows => format!("\n| Argument | Meaning |\n|---|---|\n{rows}"),
    }
}

fn row(argument: &Arg) -> String {
    // Clap displays an argument by its long flag if it has one, so only then must the short flag be added.
    let short = argument.get_long().and(argument.get_short());
    let short = short
        .map(|letter| format!("-{letter}, "))
        .unwrap_or_default();
    let mut help = sentence(argument.get_help().expect("a description").to_string());
    let values = argument.get_possible_values();
    let values = values
        .iter()
        .filter(|value| !value.is_hide_set())
        .map(|value| value.get_name());
    let defaults = argument
        .get_default_values()
        .iter()
        .filter_map(|value| value.to_str());
    for (label, items) in [
        ("Values", Vec::from_iter(values)),
        ("Default", Vec::from_iter(defaults)),
    ] {
        if argument.get_action().takes_values() && !items.concat().is_empty() {
            help += &format!(" {label}: `{}`.", items.join("`, `"));
        }
    }
    let cells = [format!("`{short}{argument}`"), help].map(|cell| cell.replace('|', "\\|"));
    format!("| {} |\n", cells.join(" | "))
}

fn sentence(text: String) -> String {
    format!("{}.", text.trim_end_matches('.').replace('\n', " "))
}

#[test]
fn generated_command_reference_is_current() {
    let marker = format!("<!-- Generated by `{REGENERATE}`. -->\n");
    let text = fs::read_to_string(PAGE).unwrap();
    let expected = [text.split_once(&marker).unwrap().0, &marker, &page()].concat();
    if env::var_os("REGENERATE").is_some() {
        return fs::write(PAGE, expected).unwrap();
    }
    assert!(
        text == expected,
        "{PAGE} is out of date; run `{REGENERATE}`"
    );
}
