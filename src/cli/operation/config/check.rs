//! Checks configuration files in the environment in which the agent will read them.
//!
//! The *unit*, or the service, is systemd's installed `rumord.service`. If the given files are the ones that it reads,
//! they are checked with its flags and variables, and its user must be able to read everything that they name.
//!
//! Any other file is a *draft*. It is checked on its own, but may take its secrets, its data directory and `insecure`
//! from the caller's environment or the unit's. A draft needs a gossip key like an agent, unless it is a *fragment*: a
//! file that only defines services, checks, tags or handlers.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::cli::Failure;
use crate::cli::client::unit::Unit;
use crate::cli::output::escape;
use crate::daemon::credentials::expiry::Expiry;
use crate::daemon::credentials::keyring::key_file::foreign_start_problem;
use crate::daemon::credentials::tls::client_ca_problem;
use crate::daemon::loader::{Flags, is_host_variable};
use crate::daemon::require_key;
use crate::daemon::settings::AgentConfig;
use crate::daemon::start_problems;
use crate::system::files::is_special;
use crate::system::secret_file::exposure;

/// Validates `paths` and returns the warnings and the settings.
///
/// The service's own files get all of its flags and variables. Other files, such as a draft of the
/// next version, are checked by themselves. If that fails, they get the secrets and the data directory
/// of this process or of the service.
pub(super) fn examine(
    paths: &[PathBuf],
    unit: &Unit,
) -> Result<(Vec<String>, AgentConfig), Failure> {
    let unit_variable = |name: &str| unit.variable(name).map(OsString::from);
    let is_read_by_unit = unit.reads(paths);

    let mut config = if is_read_by_unit {
        let mut config = AgentConfig::check(paths, &unit.flags(), unit_variable)?;
        check_key(&config, paths)?;
        config.warnings.extend(unit_problems(unit, &config, paths));
        config
    } else {
        let flags = unit.flags();
        // A draft may take only secrets, certificates, the data directory and `insecure` from this host. The caller's
        // environment comes first, then the unit's flags, then its variables.
        let host_variable = |name: &str| {
            let of_flag = || flags.overriding(name).map(OsString::from);
            is_host_variable(name).then(|| {
                std::env::var_os(name)
                    .or_else(of_flag)
                    .or_else(|| unit_variable(name))
            })?
        };
        // A pipe can be read only once, so it gets only the attempt with this host's variables.
        if paths.iter().any(|path| is_special(path) && !path.is_dir()) {
            check_draft(paths, host_variable)?
        } else {
            check_draft(paths, |_| None).or_else(|_| check_draft(paths, host_variable))?
        }
    };
    config.warnings.extend(secret_problems(unit, &config));

    // A draft may get its cluster's name from a flag that is not known here. Its data directory is then not checked,
    // because the name stored there would seem to be the wrong one.
    let has_default_cluster_name = config.cluster == "default";
    if !is_read_by_unit && has_default_cluster_name {
        config.data_dir = None;
    }

    let mut warnings = with_failed_steps(&config, config.warnings.clone());
    // systemd's copies of credentials exist only while the service runs. Their sources have been checked instead.
    warnings.retain(|warning| !unit.credentials().any(|(copy, _)| mentions(warning, &copy)));

    // The certificates are examined at those sources too.
    let files = unit.with_sources(config.http_security.clone());
    warnings.extend(
        Expiry::of(&files)
            .problem()
            .map(|problem| problem.to_string()),
    );
    warnings.extend(client_ca_problem(&files).map(|problem| problem.to_string()));
    Ok((warnings, config))
}

/// Validates files that no service reads.
fn check_draft(
    paths: &[PathBuf],
    env: impl Fn(&str) -> Option<OsString>,
) -> Result<AgentConfig, Failure> {
    let mut config = AgentConfig::check(paths, &Flags::default(), env)?;
    // A fragment needs no gossip key, because that belongs in the file that it extends.
    config.insecure |= config.is_fragment;
    check_key(&config, paths)?;
    Ok(config)
}

fn check_key(config: &AgentConfig, paths: &[PathBuf]) -> Result<(), Failure> {
    require_key(config).map_err(|error| {
        let message = format!(
            "{}: {error}. If another file has the key, check both together, with sudo if it is private",
            source_name(paths.first())
        );
        Failure::new(error.exit_code(), escape(&message))
    })
}

/// The name of a checked file, or that of the service if it reads none.
pub(super) fn source_name(path: Option<&PathBuf>) -> String {
    path.map_or("rumord.service".into(), |path| path.display().to_string())
}

/// Adds a warning for each step of the agent's start that would fail on this host, unless its file already has one.
fn with_failed_steps(config: &AgentConfig, mut warnings: Vec<String>) -> Vec<String> {
    // Reading a pipe could block.
    if config
        .secrets()
        .any(|file| file.exists() && !file.is_file())
    {
        return warnings;
    }

    // A file that this user cannot read is no problem, because the agent may run as another user.
    for problem in start_problems(config).filter(|problem| !problem.is_about_access()) {
        let problem = problem.to_string();
        // Such a message starts with the path of its file.
        let file = problem.split(": ").next().unwrap_or_default();
        if !warnings.iter().any(|warning| mentions(warning, file)) {
            warnings.push(problem);
        }
    }
    warnings
}

/// Whether `warning` is about `path`, and not about a longer path that starts with it. In a warning, a path ends with
/// a quote or a colon.
fn mentions(warning: &str, path: &str) -> bool {
    warning.contains(&format!("{path}\"")) || warning.contains(&format!("{path}:"))
}

/// The files that would stop the service from starting with a valid `config`.
fn unit_problems(unit: &Unit, config: &AgentConfig, paths: &[PathBuf]) -> Vec<String> {
    let mut problems = Vec::new();
    for (_, source) in unit.credentials() {
        if source.is_absolute() && source.try_exists().is_ok_and(|exists| !exists) {
            problems.push(format!(
                "{}: no such file; create it, or remove its LoadCredential= from the unit",
                source.display()
            ));
        }
    }

    // A file with a source is a credential, which systemd copies for the service's user.
    for file in config.secrets().chain(paths) {
        if unit.source_of(file).is_none()
            && let Some(user) = unit.user_who_cannot_read(file)
        {
            problems.push(format!(
                "{0}: the service's user {user} cannot read it; run: chown root:{user} {0} && \
                 chmod g+rX {0}",
                file.display()
            ));
        }
    }

    // These are Consul's files, from which the settings take services and checks.
    let mut linked = config.link.paths.iter().chain(&config.link.found.files);
    problems.extend(linked.find_map(|path| {
        let user = unit.user_who_cannot_read(path)?;
        Some(format!(
            "{0}: the service's user {user} cannot read it; add that user to its group, and let the \
             group read it, as in: usermod -aG consul {user} && chmod g+rX {0}",
            path.display()
        ))
    }));
    problems
}

/// The key and token files that would stop a start, whichever user runs the agent.
fn secret_problems(unit: &Unit, config: &AgentConfig) -> Vec<String> {
    let mut problems = Vec::new();
    for file in [&config.key_file, &config.http_security.tokens]
        .into_iter()
        .flatten()
    {
        // The agent refuses a secret that other users can access. systemd protects its own copies of credentials.
        if unit.source_of(file).is_none() {
            problems.extend(exposure(file).map(|error| error.to_string()));
        }
    }
    // The key file must also be valid, and agree with the keyring that is saved in the data directory.
    if let Some(file) = &config.key_file {
        let source = unit.source_of(file).unwrap_or(file);
        problems.extend(foreign_start_problem(source, config.data_dir.as_deref()));
    }
    problems
}
