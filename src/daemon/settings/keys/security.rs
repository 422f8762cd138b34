//! Settings for TLS and authentication on the HTTP API.

use crate::daemon::settings::values::addresses::host_names;
use crate::daemon::settings::values::choices::TlsClientAuth;
use crate::daemon::settings::values::put;
use crate::daemon::settings::values::security::HttpReads;

use super::{Key, Kind};

const HEADING: &str = "HTTP security";

pub(super) static KEYS: &[Key] = &[
    Key {
        name: "http_token_file",
        value_name: "FILE",
        heading: HEADING,
        help: "File of bearer tokens, one NAME:TOKEN per line, optionally followed by scopes, with \
               mode 0600. When set, writes require authentication, except from http_write_from",
        kind: Kind::Text,
        example: "/etc/rumord/http-tokens",
        default: |_| None,
        set: |settings, text| put(&mut settings.http_security.tokens, text),
    },
    Key {
        name: "http_write_from",
        value_name: "NETWORK [SCOPE...]",
        heading: HEADING,
        help: "Network whose clients may write without a token, optionally only within scopes. \
               `self` means all addresses of this host. With a list, local writes need \
               loopback or `self` in it",
        kind: Kind::List("http_write_from"),
        example: "172.17.0.0/16 services",
        default: |_| None,
        set: |settings, text| settings.http_write_from.add(text),
    },
    Key {
        name: "http_host",
        value_name: "NAME",
        heading: HEADING,
        help: "Host name under which clients reach this agent on loopback, or write from \
               http_write_from. Other public names are refused, which prevents DNS rebinding",
        kind: Kind::List("http_hosts"),
        example: "n1.example.net",
        default: |_| None,
        set: |settings, text| {
            settings.http_hosts.extend(host_names(text)?);
            Ok(())
        },
    },
    Key {
        name: "http_reads",
        value_name: "MODE",
        heading: HEADING,
        help: "The reads that need a token or client certificate with the scope `read`: with auto, \
               those of events, history and deliveries from beyond loopback; with open, none; with \
               authenticated, all except health probes and DNS",
        kind: Kind::Choice(HttpReads::WORDS),
        example: "authenticated",
        default: |settings| Some(settings.http_reads.as_str().into()),
        set: |settings, text| put(&mut settings.http_reads, text),
    },
    Key {
        name: "tls_cert",
        value_name: "FILE",
        heading: HEADING,
        help: "Server certificate chain (PEM). Enables HTTPS",
        kind: Kind::Text,
        example: "/etc/rumord/http.crt",
        default: |_| None,
        set: |settings, text| put(&mut settings.http_security.certificate, text),
    },
    Key {
        name: "tls_key",
        value_name: "FILE",
        heading: HEADING,
        help: "Unencrypted private key for the server certificate (PEM)",
        kind: Kind::Text,
        example: "/etc/rumord/http.key",
        default: |_| None,
        set: |settings, text| put(&mut settings.http_security.key, text),
    },
    Key {
        name: "tls_client_ca",
        value_name: "FILE",
        heading: HEADING,
        help: "CA certificates for verifying clients (PEM). Clients with a valid certificate may \
               write",
        kind: Kind::Text,
        example: "/etc/rumord/clients-ca.crt",
        default: |_| None,
        set: |settings, text| put(&mut settings.http_security.client_ca, text),
    },
    Key {
        name: "tls_client_auth",
        value_name: "WHEN",
        heading: HEADING,
        help: "Whether clients must present a certificate when a client CA is set. `optional` \
               allows reads without one",
        kind: Kind::Choice(TlsClientAuth::WORDS),
        example: "required",
        default: |settings| Some(settings.http_security.client_auth.as_str().into()),
        set: |settings, text| put(&mut settings.http_security.client_auth, text),
    },
];
