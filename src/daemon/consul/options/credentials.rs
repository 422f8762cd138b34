//! Converts Consul's options for ACLs, gossip encryption and TLS to rumord's settings.
//!
//! Consul's catalog is protected by its servers. Here every member can read and add to it, so
//! whatever restricted the servers becomes a gossip key.
//!
//! `set` converts an option to a setting. `refuse` keeps the result from starting until the operator has made the given
//! decision. `require_key` does so too, by naming a key file that the operator has yet to create.

use std::io;
use std::path::Path;

use serde_json::Value;

use crate::daemon::settings::Import;
use crate::daemon::settings::conversion::Options;

/// The switches that make agents prove their identity to each other.
const AGENT_TLS: [&str; 13] = [
    "auto_config.enabled",
    "auto_encrypt.allow_tls",
    "auto_encrypt.tls",
    "tls.defaults.verify_incoming",
    "tls.defaults.verify_outgoing",
    "tls.defaults.verify_server_hostname",
    "tls.internal_rpc.verify_incoming",
    "tls.internal_rpc.verify_outgoing",
    "tls.internal_rpc.verify_server_hostname",
    "verify_incoming",
    "verify_incoming_rpc",
    "verify_outgoing",
    "verify_server_hostname",
];

/// The ACL policy for clients without a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    Allow,
    /// A server of the primary datacenter names no policy, and Consul's default is to allow.
    Default,
    /// Clients need a token. This is also assumed if the policy is set on other servers, whose files are not at hand.
    Deny,
}

/// The restrictions that the listeners must keep.
pub(super) struct Credentials {
    /// `None` without ACLs.
    pub(super) acl: Option<Policy>,
    /// Whether HTTPS clients need a certificate.
    pub(super) verifies_clients: bool,
}

impl Import {
    pub(super) fn convert_credentials(&mut self, options: &mut Options) -> Credentials {
        let acl = self.convert_acl(options);

        let mut verifies_clients = self.take(options, "verify_incoming_https") == Some(true);
        for option in AGENT_TLS {
            if self.take(options, option) == Some(true) {
                self.require_key(option);
                // These two also apply to the clients of HTTPS.
                verifies_clients |=
                    ["verify_incoming", "tls.defaults.verify_incoming"].contains(&option);
            }
        }
        // The specific option overrides the general ones, even to turn verification off.
        let verifies_clients = self
            .take(options, "tls.https.verify_incoming")
            .unwrap_or(verifies_clients);

        self.convert_gossip_key(options);
        Credentials {
            acl,
            verifies_clients,
        }
    }

    /// Requires a key file if Consul encrypted its gossip, with a key from the options or from its data directory.
    fn convert_gossip_key(&mut self, options: &mut Options) {
        if options.remove("encrypt").is_some() {
            self.require_key("encrypt");
        } else if !self.settings.contains_key("key_file") {
            match has_stored_keyring(options) {
                Ok(true) => self.require_key("data_dir"),
                Ok(false) => {}
                Err(error) => self.refuse(
                    "data_dir",
                    &format!("it may hold a gossip key ({error}); import as root, or set key_file"),
                ),
            }
        }
    }

    /// Returns `None` if the cluster has no ACLs.
    fn convert_acl(&mut self, options: &mut Options) -> Option<Policy> {
        // This is the option that shows the use of ACLs, which the notes name as the reason for a key and tokens.
        let option = match self.take::<bool>(options, "acl.enabled") {
            Some(true) => "acl.enabled".to_owned(),
            Some(false) => return None,
            // The servers may enforce ACLs although this agent does not.
            None => {
                let (name, _) = options
                    .iter()
                    .find(|(name, value)| implies_acls(name, value))?;
                name.clone()
            }
        };

        // Consul has a current and a legacy name for these options.
        let policies =
            ["acl.default_policy", "acl_default_policy"].map(|name| options.remove(name));
        let primaries = ["primary_datacenter", "acl_datacenter"].map(|name| options.get(name));
        let is_own = |primary| Some(primary) == options.get("datacenter");
        // A server that names no primary datacenter is in the primary one.
        let is_primary_server = options.get("server") == Some(&Value::Bool(true))
            && primaries.into_iter().flatten().all(is_own);
        let policy = match policies.into_iter().flatten().next() {
            Some(policy) if policy == "allow" => Policy::Allow,
            None if is_primary_server => Policy::Default,
            _ => Policy::Deny,
        };

        self.require_key(&option);
        let reads_need_token = policy != Policy::Allow;
        self.require_token(&option, reads_need_token);
        Some(policy)
    }

    /// With `enable_agent_tls_for_checks`, Consul's checks use the agent's own certificates, so rumord's get them too.
    /// Returns the options that name those files, which HTTPS may use as well.
    pub(super) fn convert_check_tls(&mut self, options: &mut Options) -> Vec<String> {
        const SWITCH: &str = "enable_agent_tls_for_checks";
        let mut used = Vec::new();
        if self.take(options, SWITCH) != Some(true) {
            return used;
        }

        // The most specific place wins.
        let find = |name: &str| {
            let places = ["tls.internal_rpc.", "tls.defaults.", ""];
            let mut names = places.into_iter().map(|prefix| format!("{prefix}{name}"));
            names.find_map(|option| Some((options.get(&option)?.as_str()?, option)))
        };
        for (name, setting) in [
            ("ca_file", "check_tls_ca"),
            ("cert_file", "check_tls_cert"),
            ("key_file", "check_tls_key"),
        ] {
            if let Some((path, option)) = find(name) {
                self.set(SWITCH, setting, path);
                used.push(option);
            }
        }

        let is_on = |option| options.get(option) == Some(&Value::Bool(true));
        if is_on("auto_encrypt.tls") || is_on("auto_config.enabled") {
            let decision = "Consul's servers issued the certificate of checks; if services ask for \
                            one, set check_tls_cert and check_tls_key";
            self.refuse(SWITCH, decision);
        }
        if find("ca_path").is_some() {
            let decision =
                "checks trusted a directory of CAs; put them in one file, and set check_tls_ca";
            self.refuse("ca_path", decision);
        }
        if options.contains_key("server_name") {
            let decision = "checks may have expected this name in certificates; set TLSServerName in \
                            those that need it";
            self.refuse("server_name", decision);
        }
        used
    }

    /// Converts the certificates of the HTTPS port. Returns whether clients need one.
    pub(super) fn convert_https(&mut self, options: &mut Options, access: &Credentials) -> bool {
        // The most specific place wins, but all are taken, so that none is left over as an unknown option.
        let mut find = |name: &str| {
            let places = ["tls.https.", "tls.defaults.", ""];
            let found =
                places.map(|prefix| self.take::<String>(options, &format!("{prefix}{name}")));
            found.into_iter().flatten().next()
        };
        let [certificate, key, ca, version, ciphers] = [
            "cert_file",
            "key_file",
            "ca_file",
            "tls_min_version",
            "tls_cipher_suites",
        ]
        .map(&mut find);

        if let Some((certificate, key)) = certificate.zip(key) {
            self.set("cert_file", "tls_cert", &certificate);
            self.set("key_file", "tls_key", &key);
        } else {
            let decision = "the files name no certificate for HTTPS; set tls_cert and tls_key";
            self.refuse("ports.https", decision);
        }

        // Consul spells this version `TLSv1_3` or `tls13`.
        if version.is_some_and(|version| version.ends_with('3')) {
            let decision = "TLS 1.2 is accepted too; allow that, or put a proxy in front";
            self.refuse("tls_min_version", decision);
        }
        if ciphers.is_some() {
            let decision = "all AEAD suites with forward secrecy are accepted; allow that, or put a \
                            proxy in front";
            self.refuse("tls_cipher_suites", decision);
        }

        if !access.verifies_clients {
            return false;
        }
        match ca {
            Some(ca) => self.set("ca_file", "tls_client_ca", &ca),
            None => self.refuse(
                "verify_incoming",
                "clients needed a certificate; put their CAs in one file, and set tls_client_ca",
            ),
        }
        if access.acl.is_some() {
            self.refuse(
                "acl.enabled",
                "clients needed both a certificate and a token; give every token scopes, such as \
                 admin, so that a certificate alone has no rights",
            );
        }
        true
    }
}

/// Whether the option `name` makes sense only in a cluster with ACLs.
fn implies_acls(name: &str, value: &Value) -> bool {
    match name {
        "acl_datacenter" | "acl.tokens" => true,
        "acl.default_policy" | "acl_default_policy" => value != "allow",
        "auto_config.enabled" => value != false,
        _ => name.starts_with("acl_") && name.ends_with("_token"),
    }
}

/// Whether Consul's data directory has a keyring. Consul goes on using a key that it was once given, for example by a
/// flag.
fn has_stored_keyring(options: &Options) -> io::Result<bool> {
    let dir = options.get("data_dir").and_then(Value::as_str);
    dir.map_or(Ok(false), |dir| {
        Path::new(dir).join("serf/local.keyring").try_exists()
    })
}
