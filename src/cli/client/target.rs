//! Chooses the agent and the credentials, from the flags, the environment and the local agent's settings.

use std::path::PathBuf;

use clap::{Args, ValueHint};

use super::auth::{Auth, HEADING};
use super::endpoint::Endpoint;
use super::local::{LocalAgent, default_config, is_denied};
use super::url::HTTPS;
use super::{admin, url};
use crate::cli::{EXIT_CONFIG, EXIT_USAGE, Failure};
use crate::daemon::credentials::secret::Secret;
use crate::daemon::settings::client_address;

const DEFAULT_URL: &str = "http://127.0.0.1:7481";
const URL_VARIABLE: &str = "RUMORD_HTTP";

/// The flags that every client command takes.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct Target {
    /// Agent to contact, as HOST:PORT or a URL [default: 127.0.0.1:7481] [env: RUMORD_HTTP]
    #[arg(long, value_name = "URL", help_heading = HEADING)]
    http: Option<String>,
    /// Take the address, certificate and token from the local agent's settings [default:
    /// /etc/rumord/rumord.toml, if no address is given] [env: RUMORD_CONFIG]
    #[arg(long, value_name = "PATH", value_hint = ValueHint::AnyPath, help_heading = HEADING)]
    config: Vec<PathBuf>,
    #[command(flatten)]
    auth: Auth,
    #[arg(skip)]
    wants_admin: bool,
}

impl Target {
    /// The same target, for a client that prefers the admin token. A local agent gives that token to root and to its
    /// own user. It allows reads, and changes of the gossip keys and of the agents that grant locks.
    pub(in crate::cli) fn as_admin(&self) -> Target {
        Target {
            wants_admin: true,
            ..self.clone()
        }
    }

    /// Reads the address and the credentials.
    pub(super) fn endpoint(&self) -> Result<Endpoint, Failure> {
        let local = self.local_agent()?;
        let base = match (&self.http, &local) {
            (None, Some(local)) => local.url(),
            _ => self.url()?,
        };
        // The local agent's own certificate and token.
        let login = local.as_ref().map(|local| &local.login);
        // If the local agent uses TLS, its token is never sent to a plain HTTP URL.
        let login = login.filter(|login| !login.has_tls() || base.starts_with(HTTPS));

        let (base, token) = match self.admin_token(&base, local.as_ref()) {
            Some((base, token)) => (base, Some(token)),
            None => (base, self.auth.token(login)?),
        };

        let sudo_hint = self.sudo_hint(local.as_ref());
        let tls = base.starts_with(HTTPS).then(|| self.auth.tls(login));
        let tls = tls.transpose().map_err(|failure| match &sudo_hint {
            Some(hint) => Failure::new(failure.code, format!("{hint} ({})", failure.message)),
            None => failure,
        })?;
        Ok(Endpoint {
            is_confirmed: local.as_ref().is_some_and(|local| local.is_running),
            sudo_hint,
            ..Endpoint::new(base, tls, token)
        })
    }

    /// The admin token for the agent at `base`, and the URL to which it may be sent. Credentials that the user has
    /// chosen take precedence.
    fn admin_token(&self, base: &str, local: Option<&LocalAgent>) -> Option<(String, Secret)> {
        if !self.wants_admin || self.auth.is_chosen() {
            return None;
        }
        let at_base = local.filter(|local| local.url() == base);
        match at_base.and_then(|local| local.admin_token.clone()) {
            Some(token) => Some((base.to_owned(), token)),
            None => admin::find(base),
        }
    }

    /// The advice to use sudo, if this user may not read a file of the local agent. It is shown only if authentication
    /// then fails.
    fn sudo_hint(&self, local: Option<&LocalAgent>) -> Option<String> {
        let denied_file = match local {
            Some(local) => local.denied_file.clone(),
            None if self.has_address() => None,
            None => Some(default_config()).filter(|path| is_denied(path)),
        }?;
        let path = denied_file.display();
        Some(format!(
            "this user may not read {path}, so run the command with sudo"
        ))
    }

    /// Whether [`Target::client`] can be called again. A pipe can be read only once.
    pub(in crate::cli) fn can_reread(&self) -> bool {
        self.auth.can_reread()
            && self
                .config
                .iter()
                .all(|path| path.is_file() || path.is_dir())
    }

    /// The local agent whose settings supply the address and the credentials. There is none if the user gives an
    /// address without `--config`, so that the local token is not sent to another agent by accident.
    fn local_agent(&self) -> Result<Option<LocalAgent>, Failure> {
        if !self.config.is_empty() {
            // Several agents can share their files, and the port of `--http` then selects one.
            let url = self
                .http
                .as_ref()
                .and_then(|_| self.url().ok()?.parse().ok());
            let port = url.and_then(|url: http::Uri| url.port_u16());
            return LocalAgent::read(&self.config, port).map(Some);
        }
        if self.has_address() {
            return Ok(None);
        }
        LocalAgent::find()
    }

    fn has_address(&self) -> bool {
        self.http.is_some() || std::env::var_os(URL_VARIABLE).is_some_and(|url| !url.is_empty())
    }

    /// The URL from `--http`, or else from the variable, or else the default.
    fn url(&self) -> Result<String, Failure> {
        let variable = std::env::var_os(URL_VARIABLE).filter(|url| !url.is_empty());
        let (text, source, code) = match (&self.http, &variable) {
            (None, Some(url)) => (url.to_string_lossy(), URL_VARIABLE, EXIT_CONFIG),
            (flag, _) => (
                flag.as_deref().unwrap_or(DEFAULT_URL).into(),
                "--http",
                EXIT_USAGE,
            ),
        };
        // Agents read the same variable, where it can list several addresses. `client_address` takes the first.
        url::parse(client_address(&text)).map_err(|reason| {
            Failure::new(
                code,
                format!("{source}: invalid address {text:?}: {reason}"),
            )
        })
    }
}
