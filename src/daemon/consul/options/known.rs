//! The options of Consul that are not converted.
//!
//! An option is harmless only if leaving it out gives nobody access, and changes nothing that a client or a
//! check gets. Any other stops the result from starting. That includes the options that are not listed here, so a
//! restriction that a later Consul adds is never lost. A `*` in a name stands for any text.

use serde_json::Value;

use crate::daemon::settings::conversion::reason_to_skip_serf_option;
use crate::util::value::duration;

/// The options that clients may depend on, each with the decision that the operator must make. A row lists several
/// names, separated by spaces. These take precedence over [`HARMLESS`].
const NEEDED: &[(&str, &str)] = &[
    (
        "watches",
        "their handlers would not run; start `rumord service watch` or `consul watch` for each, or \
         for events add a handler",
    ),
    (
        "auto_reload_config",
        "edited files take effect only at a reload; run `rumord reload` after each edit",
    ),
    (
        "retry_join_wan start_join_wan translate_wan_addrs",
        "clusters are not federated, so lookups in other datacenters would fail; forward DNS \
         queries, as in \"Separate clusters\" in docs/recipes/sites.md",
    ),
    (
        "advertise_addr_* advertise_addrs tagged_addresses",
        "a member has one address; give its services the address that their clients need, or \
         publish it as a tag",
    ),
    (
        "alt_domain",
        "only dns_zone is served; move the clients of this domain to that zone",
    ),
    (
        "dns_config.udp_answer_limit",
        "an answer has all records that fit; set dns_max_addresses if clients need fewer",
    ),
    (
        "dns_config.allow_stale",
        "there are no consistent reads; allow answers that are a moment old",
    ),
    (
        "dns_config.disable_compression",
        "names in answers are always compressed; make sure that all clients can read them",
    ),
    (
        "dns_config.recursor_timeout",
        "each recursor has 2 s to answer; make sure that this suits yours",
    ),
    (
        "default_query_time max_query_time",
        "blocking queries wait 5 minutes by default and 10 at most; make clients pass wait, or raise \
         the timeouts of their proxies",
    ),
    (
        "http_api_response_headers http_config.response_headers",
        "responses get no further headers; add them in a proxy if clients, such as browsers, need them",
    ),
];

/// Consul's defaults for some options of `NEEDED`. With these values they need no decision.
const DEFAULTS: &[(&str, &str)] = &[
    ("auto_reload_config", "false"),
    ("translate_wan_addrs", "false"),
    ("default_query_time", "5m"),
    ("max_query_time", "10m"),
    ("dns_config.allow_stale", "true"),
    ("dns_config.disable_compression", "false"),
    ("dns_config.recursor_timeout", "2s"),
];

/// The names of options, and the reason for leaving them out.
const HARMLESS: &[(&str, &str)] = &[
    (
        "server server_name server_rejoin_age_max bootstrap* raft_* autopilot performance rpc \
         non_voting_server read_replica session_ttl_min snapshot_agent ports.server ports.rpc \
         addresses.rpc",
        "there are no servers",
    ),
    ("ui ui_*", "the web page is always served on the HTTP port"),
    (
        "connect enable_central_service_config config_entries default_intention_policy xds \
         enable_xds_load_balancing ports.grpc* ports.sidecar_* ports.expose_* ports.proxy_* \
         addresses.grpc* tls.grpc",
        "there is no service mesh",
    ),
    (
        "acl.* acl_* enable_acl_replication",
        "scopes in http_token_file take the place of ACLs",
    ),
    (
        "ca_file ca_path cert_file key_file tls_* tls.defaults.ca_* tls.defaults.*_file \
         tls.defaults.tls_* tls.https.ca_* tls.https.*_file tls.https.tls_* tls.internal_rpc.ca_* \
         tls.internal_rpc.*_file tls.internal_rpc.tls_* auto_encrypt.*_san auto_config.*",
        "the gossip key protects traffic between agents, and HTTPS has only the settings tls_*",
    ),
    (
        "encrypt_verify_*",
        "with a key, plaintext is refused unless you set sealing",
    ),
    (
        "primary_* *_wan *_wan_ipv4 *_wan_ipv6 serf_wan_* peering",
        "a cluster is one datacenter",
    ),
    (
        "enable_script_checks enable_local_script_checks",
        "command checks can be defined in files, and never over HTTP",
    ),
    (
        "disable_remote_exec",
        "queries run only the handlers that the settings define",
    ),
    ("unix_sockets", "there are no Unix sockets"),
    (
        "limits http_config.max_header_bytes",
        "the agent has limits of its own; see http_connections",
    ),
    (
        "dns_config.node_ttl dns_config.service_ttl.*",
        "there is only dns_ttl, which applies to all records and defaults to 0s",
    ),
    (
        "telemetry dogstatsd_* statsite_prefix",
        "metrics are served at /metrics for Prometheus",
    ),
    ("log_file log_rotate_* log_sublevels", "logs go to stderr"),
    ("audit", "`rumord history` lists the changes"),
    (
        "dns_config.soa",
        "set dns_ttl to let resolvers cache records, and with them the empty AAAA answer of an IPv4 service",
    ),
    (
        "check_output_max_size check_update_interval",
        "an agent keeps 4 KiB of each check's latest output",
    ),
    (
        "atlas_* cache check_deregister_interval_min check_reap_interval \
         disable_anonymous_signature disable_host_node_id disable_http_unprintable_char_filter \
         disable_keyring_file disable_kv_key_validation disable_update_check discovery_max_stale \
         enable_debug experiments gossip_lan license_path locality.* node_id pid_file reporting \
         retry_join_* retry_max use_streaming_backend http_config.use_cache \
         dns_config.cache_max_age dns_config.max_stale dns_config.enable_additional_node_meta_txt \
         dns_config.prefer_namespace dns_config.recursor_strategy dns_config.use_cache",
        "this option has no equivalent",
    ),
];

/// The top-level options that can restrict access.
const RESTRICTIONS: &str = "acl acl_* addresses auto_config auto_encrypt bind_addr client_addr \
    cloud discard_check_output encrypt http_config partition ports segment segments serf_lan \
    serf_lan_* tls verify_*";

/// The other top-level options that are converted, and that Serf lacks.
const CONVERTED: &str = "advertise_addr advertise_reconnect_timeout data_dir datacenter dns_config \
    domain enable_agent_tls_for_checks locality log_json node_meta recursor recursors";

/// The options that are converted, and that Serf has too.
const SHARED: &str = "log_level node_name reconnect_timeout retry_join start_join";

pub(super) fn reason_to_skip(option: &str) -> Option<&'static str> {
    look_up(HARMLESS, option)
}

/// The decision that the operator must make, if clients may depend on `option`.
pub(super) fn decision(option: &str) -> Option<&'static str> {
    look_up(NEEDED, option)
}

/// Whether `value` is the one in `DEFAULTS`. Durations are compared by length, so `300s` equals `5m`.
pub(super) fn is_default(option: &str, value: &Value) -> bool {
    look_up(DEFAULTS, option).is_some_and(|default| match value {
        Value::String(text) => duration(default).is_ok_and(|default| duration(text) == Ok(default)),
        _ => default.parse().ok() == value.as_bool() && value.is_boolean(),
    })
}

fn look_up(table: &[(&str, &'static str)], option: &str) -> Option<&'static str> {
    let row = table
        .iter()
        .find(|(patterns, _)| includes(patterns, option));
    row.map(|&(_, text)| text)
}

pub(crate) fn is_restriction(option: &str) -> bool {
    includes(RESTRICTIONS, option)
}

/// Whether Consul has this top-level option and Serf, whose files can be imported too, does not.
pub(crate) fn is_distinctive(option: &str) -> bool {
    is_restriction(option)
        || includes(CONVERTED, option)
        || reason_to_skip(option).or(decision(option)).is_some()
}

/// Whether the import knows this top-level option.
pub(crate) fn is_known(option: &str) -> bool {
    is_distinctive(option)
        || includes(SHARED, option)
        || reason_to_skip_serf_option(option).is_some()
}

fn includes(patterns: &str, option: &str) -> bool {
    patterns
        .split(' ')
        .any(|pattern| match pattern.split_once('*') {
            Some((start, end)) => option.starts_with(start) && option.ends_with(end),
            None => pattern == option,
        })
}
