//! The parts of the installed systemd unit that affect the agent's settings.
//!
//! A command needs them to see the settings as the service does: the unit can add flags and variables, and it can pass
//! secret files as *credentials*, which systemd copies to a directory that only the service can read.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::{Args, FromArgMatches};

use crate::daemon::loader::Flags;
use crate::daemon::settings::HttpSecurity;

/// The directory in which systemd places the service's credentials.
const CREDENTIALS: &str = "/run/credentials/rumord.service";
/// The directory specifiers of `systemd.unit(5)`, with their values for a system service.
const SPECIFIERS: [(&str, &str); 4] = [
    ("%d", CREDENTIALS),
    ("%E", "/etc"),
    ("%S", "/var/lib"),
    ("%t", "/run"),
];

/// `rumord.service` with its drop-ins. The default stands for a host without it.
#[derive(Default)]
pub(crate) struct Unit {
    /// The values of each directive since it was last reset.
    directives: BTreeMap<String, Vec<String>>,
    variables: BTreeMap<String, String>,
}

impl Unit {
    /// Returns `None` if the host has no systemd or no such unit.
    pub(crate) fn installed() -> Option<Self> {
        let mut command = Command::new("systemctl");
        let output = command.args(["cat", "rumord.service"]).output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        output.status.success().then(|| Unit::parse(&text))
    }

    fn parse(text: &str) -> Self {
        let mut unit = Unit::default();
        let lines: Vec<&str> = uncommented(text).collect();
        // A backslash continues a directive on the next line.
        let text = lines.join("\n").replace("\\\n", " ");
        for (name, value) in text.lines().filter_map(assignment) {
            let values = unit.directives.entry(name.to_owned()).or_default();
            match value {
                // In systemd, an empty assignment resets the directive.
                "" => values.clear(),
                _ => values.push(expand(value)),
            }
        }
        let mut variables = BTreeMap::new();
        for word in unit.all("Environment").flat_map(words) {
            variables.extend(assignment(&word).map(|(name, value)| (name.into(), value.into())));
        }
        // Environment files override `Environment=`, wherever they are named.
        for path in unit.all("EnvironmentFile") {
            // A leading `-` only marks the file as optional.
            let text = fs::read_to_string(path.trim_start_matches('-')).unwrap_or_default();
            let lines = uncommented(&text).filter_map(assignment);
            variables.extend(lines.map(|(name, value)| (name.into(), words(value).join(" "))));
        }
        Unit { variables, ..unit }
    }

    fn all(&self, directive: &str) -> impl Iterator<Item = &str> {
        let values = self.directives.get(directive).into_iter().flatten();
        values.map(String::as_str)
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// The agent's flags, or none if the command is not a plain `rumord agent`.
    pub(crate) fn flags(&self) -> Flags {
        let command = self.all("ExecStart").last().map(words).unwrap_or_default();
        let arguments = command.into_iter().flat_map(|word| self.substitute(word));
        // `agent` stays as the first word, which clap takes for the name of the program.
        let arguments = arguments.skip_while(|word| word != "agent");
        let matches =
            Flags::augment_args(clap::Command::new("agent")).try_get_matches_from(arguments);
        let flags = matches.and_then(|matches| Flags::from_arg_matches(&matches));
        flags.unwrap_or_default()
    }

    /// Replaces the variables in a word of a command: `$NAME` by the words of its value, and `${NAME}` by the value.
    fn substitute(&self, word: String) -> Vec<String> {
        match word.strip_prefix('$').filter(|name| !name.starts_with('{')) {
            Some(name) => words(self.variable(name).unwrap_or_default()),
            None => {
                let replace = |word: String, (name, value): (&String, &String)| {
                    word.replace(&format!("${{{name}}}"), value)
                };
                vec![self.variables.iter().fold(word, replace)]
            }
        }
    }

    /// Whether `paths` are the service's configuration files.
    pub(crate) fn reads(&self, paths: &[PathBuf]) -> bool {
        are_same_files(self.flags().config_paths(), paths)
    }

    /// The path at which the service sees each credential, and the file that it is copied from.
    pub(crate) fn credentials(&self) -> impl Iterator<Item = (String, &Path)> {
        // The value is `NAME:PATH`, or only `NAME`.
        let plain = self.all("LoadCredential");
        let plain = plain.map(|value| value.split_once(':').unwrap_or((value, "")));
        // These directives name no file with the plain text, so their source is an empty path.
        let others = [
            "LoadCredentialEncrypted",
            "SetCredential",
            "SetCredentialEncrypted",
        ];
        let others = others.into_iter().flat_map(|directive| self.all(directive));
        let others = others.filter_map(|value| Some((value.split(':').next()?, "")));
        let all = plain.chain(others);
        all.map(|(name, source)| (format!("{CREDENTIALS}/{name}"), Path::new(source)))
    }

    /// The file that systemd copies to `file`, if that is a credential.
    pub(crate) fn source_of(&self, file: &Path) -> Option<&Path> {
        let found = self.credentials().find(|(copy, _)| file == Path::new(copy));
        found.map(|(_, source)| source)
    }

    /// Replaces the path of each credential that this process cannot see by the file that systemd copies it from.
    pub(crate) fn with_sources(&self, mut files: HttpSecurity) -> HttpSecurity {
        for file in [
            &mut files.tokens,
            &mut files.certificate,
            &mut files.client_ca,
        ]
        .into_iter()
        .flatten()
        {
            if let Some(source) = self.source_of(file)
                && !file.exists()
            {
                *file = source.into();
            }
        }
        files
    }

    /// The service's user, if `file` exists and that user cannot read it. Only root can find out.
    pub(crate) fn user_who_cannot_read(&self, file: &Path) -> Option<&str> {
        let user = self.all("User").last()?;
        // `setpriv` runs `test -r` as that user with its own groups, which would be wrong for a unit that sets others.
        let groups = self.all("Group").chain(self.all("SupplementaryGroups"));
        let sets_groups = groups.count() > 0;
        if !file.exists() || sets_groups {
            return None;
        }
        let output = Command::new("setpriv")
            .args([
                "--reuid",
                user,
                "--regid",
                user,
                "--init-groups",
                "test",
                "-r",
            ])
            .arg(fs::canonicalize(file).ok()?)
            .stdin(Stdio::null())
            .output()
            .ok()?;
        // Both programs fail with 1, but only `setpriv` prints a message. Silence means that the file is unreadable.
        (output.status.code() == Some(1) && output.stderr.is_empty()).then_some(user)
    }
}

pub(super) fn are_same_files(some: &[impl AsRef<Path>], others: &[PathBuf]) -> bool {
    let resolve = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.into());
    let some = some.iter().map(|path| resolve(path.as_ref()));
    some.eq(others.iter().map(|path| resolve(path)))
}

fn uncommented(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.starts_with(['#', ';']))
}

fn assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    Some((name.trim(), value.trim()))
}

/// Replaces the specifiers in `value`. `%H` is the host name, `%l` its first label, and `%%` a percent sign.
fn expand(value: &str) -> String {
    let host = rustix::system::uname();
    let host = host.nodename().to_string_lossy();
    let short = host.split('.').next().unwrap_or_default();
    let expand = |part: &str| {
        let all = SPECIFIERS
            .into_iter()
            .chain([("%H", &*host), ("%l", short)]);
        all.fold(part.to_owned(), |text, (from, to)| text.replace(from, to))
    };
    value.split("%%").map(expand).collect::<Vec<_>>().join("%")
}

/// Splits `text` at unquoted white space, and removes the quotes.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.get_or_insert_default().extend(characters.next()),
            _ if quote == Some(character) => quote = None,
            '"' | '\'' if quote.is_none() => quote = Some(character),
            _ if quote.is_none() && character.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHIPPED: &str = include_str!("../../../config/systemd/rumord.service");

    #[test]
    fn drop_ins_add_to_the_unit_and_reset_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("default");
        fs::write(&file, "# B=0\nB = \"from file\"\n").unwrap();
        let unit = Unit::parse(&format!(
            "{SHIPPED}\n[Service]\nEnvironmentFile=\nEnvironmentFile=-{}\n\
             Environment=\"A=x y\" B=2 \\\n  C=%d/k%%d\nLoadCredential=k:/etc/k\n\
             ExecStart=\nEnvironment='OPTS=--config a'\n\
             ExecStart=/bin/rumord agent $OPTS $UNSET --config='b c' --config=${{A}}\n",
            file.display()
        ));
        let values = ["A", "B", "C", "RUMORD_DEFAULT_DATA_DIR"].map(|name| unit.variable(name));
        let key = format!("{CREDENTIALS}/k");
        let expected = ["x y", "from file", &format!("{key}%d"), "/var/lib/rumord"];
        assert_eq!(values, expected.map(Some));
        assert_eq!(unit.flags().config_paths(), ["a", "b c", "x y"]);
        assert!(unit.credentials().eq([(key, Path::new("/etc/k"))]));
    }
}
