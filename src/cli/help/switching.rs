//! Usage errors that name the equivalents of Serf's and Consul's commands and flags, and of common guesses.

use clap::Command;

/// Words separated by spaces, and what to do instead of typing any of them.
type Advice = (&'static str, &'static str);

/// Subcommands, by the command that they follow.
#[rustfmt::skip]
const COMMANDS: &[(&str, &[Advice])] = &[
    ("", &[
        ("status health", "use `rumord info` for this agent, `rumord members` for the cluster, or `rumord doctor` for problems"),
        ("logs log", "use `rumord history` or `rumord watch`; the agent writes its log to stderr, which journalctl shows under systemd"),
        ("events", "use `rumord history` or `rumord watch` to read events, and `rumord event NAME` to send one"),
        ("list ls nodes peers", "use `rumord members`, or `rumord service list`"),
        ("start run serve", "use `rumord agent`, or `rumord dev` for a local cluster"),
        ("stop", "use `rumord leave`"),
        ("monitor", "use `rumord watch` for events; the agent writes its log to stderr"),
        ("force-leave", "use `rumord forget NAME`"),
        ("catalog", "use `rumord members`, `rumord service summary` or `rumord service list`"),
        ("validate", "use `rumord config check PATH`"),
        ("exec", "use `rumord query NAME`, which runs a handler that the agents define"),
        ("debug troubleshoot", "use `rumord doctor`"),
        ("operator", "there are no servers; `rumord doctor` checks the cluster"),
        ("kv", "there is no key-value store; docs/recipes/settings-for-all-hosts.md distributes a value, and `rumord tags set` publishes data about a member"),
        ("snapshot", "there is no central state; each agent has its own data directory"),
        ("acl login logout", "there are no ACLs; see --http-token-file in `rumord agent --help`"),
        ("tls", "use your own CA; see --tls-cert in `rumord agent --help`"),
        ("connect intention peering", "there is no service mesh"),
    ]),
    ("tags", &[("list ls show get", "use `rumord members`, or `rumord info` for this agent")]),
    ("config", &[
        ("read write list delete", "there are no central entries; `rumord config default` prints the agent's settings"),
    ]),
];

/// Flags, by command. A flag that has the same name and meaning here needs no entry.
#[rustfmt::skip]
const FLAGS: &[(&str, &[Advice])] = &[
    ("", &[("v", "use --version")]),
    ("agent", &[
        ("node", "use --name"),
        ("datacenter dc", "use --cluster"),
        ("config-file config-dir", "use --config; `rumord config import` converts Serf's files"),
        ("retry-join", "use --join, which retries indefinitely, or --join-command for a cloud"),
        ("retry-interval retry-max", "omit it, because --join retries indefinitely"),
        ("iface serf-lan-bind serf-lan-port", "use --bind"),
        ("rpc-addr client http-port", "use --http"),
        ("https-port", "use --http with --tls-cert and --tls-key"),
        ("dns-port", "use --dns"),
        ("domain", "use --dns-zone"),
        ("encrypt keyring-file", "use --key-file, with a key from `rumord keygen`"),
        ("role", "use --tag role=VALUE"),
        ("node-meta", "use --tag KEY=VALUE"),
        ("snapshot rejoin", "the agent rejoins from its data directory; see --data-dir"),
        ("tags-file", "use `rumord tags set --persist`"),
        ("broadcast-timeout", "use --leave-timeout"),
        ("discover", "there is no mDNS discovery; use --join with a host or SRV name"),
        ("log-json", "use --log-format json"),
        ("syslog log-file", "omit it, because the log goes to stderr"),
        ("dev", "omit it, or use `rumord dev` for a local cluster"),
        ("ui", "omit it, because the web UI is always served at --http"),
        ("server bootstrap bootstrap-expect", "omit it, because there are no servers; only locks need --voter"),
        ("enable-script-checks enable-local-script-checks", "omit it, because files may always define command checks"),
        ("join-wan retry-join-wan", "use one cluster with --join and --profile wan"),
    ]),
    ("members", &[
        ("detailed", "use --format json"),
        ("role", "use --tag role=VALUE"),
        ("tag", "use --tag KEY=VALUE, or --tag 'KEY~REGEX' for a regular expression"),
    ]),
    ("event", &[
        ("name", "use `rumord event NAME PAYLOAD`"),
        ("coalesce", "omit it, because events are never coalesced"),
        ("node service tag", "events go to all members; `rumord query` can select some"),
    ]),
    ("query", &[("no-ack relay-factor", "omit it, because queries are retried until acknowledged")]),
    ("join", &[("replay", "omit it; a new member does not receive earlier events")]),
    ("forget", &[("prune", "omit it, because the member is always removed")]),
    ("reachability", &[("verbose", "use `rumord doctor`")]),
    ("tags", &[
        ("set", "use `rumord tags set KEY=VALUE`"),
        ("delete", "use `rumord tags unset KEY`"),
    ]),
    ("keys", &[
        ("list", "use `rumord keys list`"),
        ("install", "use `rumord keys install KEY`"),
        ("use", "use `rumord keys use KEY`"),
        ("remove", "use `rumord keys remove KEY`"),
    ]),
    ("maintenance", &[
        ("enable reason", "use `rumord maintenance on --for 10m --reason TEXT`"),
        ("disable", "use `rumord maintenance off`"),
        ("service", "use `rumord service disable ID` or `rumord service enable ID`"),
    ]),
    ("service add", &[("name", "use `rumord service add NAME --port PORT`")]),
    ("service watch", &[
        ("tag", "use --instance-tag"),
        ("passingonly", "omit it, because only instances that receive traffic are listed"),
    ]),
    ("wait", &[("tag", "use --instance-tag with --service")]),
    ("watch", &[
        ("type", "use `rumord service watch NAME` for a service, or --kind for events"),
        ("service passingonly", "use `rumord service watch NAME -- COMMAND`"),
        ("state", "use --kind service-health"),
    ]),
    #[cfg(feature = "locks")]
    ("lock", &[
        ("timeout try", "use --wait"),
        ("name", "use --value"),
        ("n", "omit it, because a lock has one holder"),
        ("child-exit-code pass-stdin", "omit it, because that is the default"),
        ("shell", "use `rumord lock NAME -- sh -c COMMAND`"),
    ]),
];

/// Flags of all commands that contact an agent.
#[rustfmt::skip]
const CLIENT_FLAGS: &[Advice] = &[
    ("rpc-addr http-addr", "use --http"),
    ("rpc-auth token", "use --token-file"),
    ("ca-path", "use --ca-file"),
    ("datacenter wan", "use --http with an agent of the other cluster"),
    ("stale", "omit it, because every agent answers from its own table"),
];

/// Advice for a command line that `root` has not accepted. It never repeats a flag's value, which
/// may be a secret.
pub(crate) fn advice(root: &Command, mut words: &[String]) -> Option<String> {
    let mut command = root;
    let mut path = Vec::new();
    while let Some((word, rest)) = words.split_first()
        && let Some(subcommand) = command.find_subcommand(word)
    {
        path.push(subcommand.get_name());
        (command, words) = (subcommand, rest);
    }
    let path = path.join(" ");

    let first = words.first()?;
    if let Some(advice) = find(section(COMMANDS, &path), first) {
        return Some(format!("unknown command {first}: {advice}"));
    }

    // Some commands run a program that follows `--`. If the user omits the `--`, as in `rumord lock NAME PROGRAM -x`,
    // the flag still belongs to the program. The search therefore ends at the first two words in a row that are not
    // flags, here `NAME PROGRAM`.
    let runs_program = command
        .get_arguments()
        .any(|argument| argument.is_last_set());
    let are_operands = |pair: &[String]| pair.iter().all(|word| !word.starts_with('-'));
    if runs_program && let Some(end) = words.windows(2).position(are_operands) {
        words = &words[..end];
    }

    let is_end = |word: &str| matches!(word, "--" | "-h" | "--help" | "-help");
    let mut notes = Vec::new();
    for word in words.iter().take_while(|word| !is_end(word)) {
        let flag = word.split_once('=').map_or(word.as_str(), |(flag, _)| flag);
        let note = for_flag(command, &path, flag).map(|advice| format!("{flag}: {advice}"));
        notes.extend(note.filter(|note| !notes.contains(note)));
    }
    (!notes.is_empty()).then(|| format!("unknown flag {}", notes.join("; ")))
}

/// Advice for one `flag` of the command at `path`. Serf and Consul write long flags with a single dash.
fn for_flag(command: &Command, path: &str, flag: &str) -> Option<String> {
    let name = flag.strip_prefix("--").or(flag.strip_prefix('-'))?;
    let is_known = has_flag(command, name);
    // A known flag with two dashes needs no advice. It is valid, or the user has omitted the subcommand that takes it.
    if is_known && flag.starts_with("--") {
        return None;
    }

    // Every command that contacts an agent has this flag.
    let is_client = has_flag(command, "token-file");
    let of_clients = if is_client { CLIENT_FLAGS } else { &[] };
    match find(section(FLAGS, path), name).or_else(|| find(of_clients, name)) {
        Some(advice) => Some(advice.into()),
        // A known long flag only lacks its second dash. With a single letter, one dash may be right: `ring` accepts
        // both `-n` and `--n`.
        None => (is_known && name.len() > 1).then(|| format!("use --{name}")),
    }
}

/// Whether `command` or one of its subcommands has the flag `--name`.
fn has_flag(command: &Command, name: &str) -> bool {
    let mut flags = command.get_arguments();
    // Clap adds `--version` only when it builds the command.
    name == "version"
        || flags.any(|flag| flag.get_long() == Some(name))
        || command
            .get_subcommands()
            .any(|subcommand| has_flag(subcommand, name))
}

fn section(table: &[(&str, &'static [Advice])], path: &str) -> &'static [Advice] {
    let found = table.iter().find(|(command, _)| *command == path);
    found.map_or(&[], |(_, entries)| entries)
}

fn find(entries: &[Advice], word: &str) -> Option<&'static str> {
    let has_word = |(words, _): &&Advice| words.split(' ').any(|listed| listed == word);
    entries.iter().find(has_word).map(|(_, advice)| *advice)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// The command that the leading lower-case words of `line` name.
    fn command_of<'a>(root: &'a Command, line: &str) -> &'a Command {
        let words = line.split_whitespace();
        let names = words.take_while(|word| word.starts_with(char::is_lowercase));
        names.fold(root, |command, name| {
            command.find_subcommand(name).expect(line)
        })
    }

    #[test]
    fn advice_names_only_commands_and_flags_that_exist() {
        let root = Cli::command();
        let sections = COMMANDS.iter().chain(FLAGS).copied();
        for (path, entries) in sections.chain([("members", CLIENT_FLAGS)]) {
            for (_, advice) in entries {
                for (number, part) in advice.split('`').enumerate() {
                    let line = match number % 2 {
                        0 => path,
                        _ => part.strip_prefix("rumord ").expect(part),
                    };
                    let command = command_of(&root, line);
                    let words = part.split([' ', ',', ';']);
                    for name in words.filter_map(|word| word.strip_prefix("--")) {
                        let exists = matches!(name, "" | "help") || has_flag(command, name);
                        assert!(exists, "--{name} in {advice}");
                    }
                }
            }
        }
    }

    #[test]
    fn values_and_valid_flags_get_no_advice() {
        for line in [
            "ring key -n 2 -n2",
            "event -5 --bogus",
            "members --tag a --status gone",
            "members --help -status",
            "event deploy -- -name",
            "explain monitor",
            "lock job make -n",
        ] {
            let words: Vec<_> = line.split(' ').map(String::from).collect();
            assert_eq!(advice(&Cli::command(), &words), None, "{line}");
        }
    }
}
