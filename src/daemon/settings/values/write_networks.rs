//! The networks whose clients may write without credentials.
//!
//! *Scopes* limit what a client may write, such as only `services`. The narrowest entry that contains a client decides.
//! The entry `self`, for this host's addresses, is narrower than any network, but wider than a single address.

use std::net::IpAddr;

use super::addresses::items;
use super::clients::Clients;
use crate::daemon::credentials::scope::Scopes;

/// One `NETWORK [SCOPE...]`.
#[derive(Clone, Debug, PartialEq)]
struct Entry {
    network: Clients,
    scopes: Scopes,
}

/// The setting `http_write_from`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WriteNetworks(Vec<Entry>);

impl WriteNetworks {
    /// Adds entries that are separated by commas.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), String> {
        for text in text.split(',') {
            self.0.push(entry(text.trim())?);
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The scopes of the smallest network that contains `peer`. Among equal networks, the last counts.
    pub(crate) fn scopes_of(&self, peer: IpAddr) -> Option<&Scopes> {
        let matching = self.0.iter().filter(|entry| entry.network.contains(peer));
        let narrowest = matching.max_by_key(|entry| entry.network.narrowness())?;
        Some(&narrowest.scopes)
    }
}

fn entry(text: &str) -> Result<Entry, String> {
    let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    let network = Clients::parse(first)?;
    let scopes = match rest {
        "" => Ok(Scopes::all()),
        _ if items(rest).any(|word| word == "read") => {
            Err("networks have no scope read; http_reads decides who may read")
        }
        _ => Scopes::parse(rest).map_err(|_| {
            "expected scopes after the network: services, services:NAME, events, queries, locks, \
             locks:NAME or admin; separate scopes with spaces, and networks with commas"
        }),
    };
    Ok(Entry {
        network,
        scopes: scopes.map_err(|problem| format!("invalid entry {text:?}: {problem}"))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::credentials::scope::Scope;

    #[test]
    fn the_smallest_network_decides_in_either_order() {
        let mut entries = ["10.0.0.0/8", "10.1.0.0/16  services", "10.1.0.1", "::1"];
        for _ in 0..2 {
            let mut networks = WriteNetworks::default();
            networks.add(&entries.join(", ")).unwrap();
            for (peer, is_admin) in [
                ("10.2.0.1", Some(true)),
                ("10.1.0.2", Some(false)),
                ("::ffff:10.1.0.2", Some(false)),
                ("10.1.0.1", Some(true)),
                ("::1", Some(true)),
                ("127.0.0.1", None),
            ] {
                let scopes = networks.scopes_of(peer.parse().unwrap());
                let found = scopes.map(|it| it.require(Scope::Admin).is_ok());
                assert_eq!(found, is_admin, "{peer}");
            }
            entries.reverse();
        }
    }

    #[test]
    fn this_host_is_narrower_than_a_network_and_wider_than_an_address() {
        let mut networks = WriteNetworks::default();
        networks
            .add("127.0.0.2/32, SELF services, 127.0.0.0/30")
            .unwrap();
        for (peer, is_admin) in [
            ("127.0.0.1", Some(false)),
            ("::ffff:127.0.0.9", Some(false)),
            ("::1", Some(false)),
            ("127.0.0.2", Some(true)),
            ("0.0.0.0", None),
            ("::", None),
        ] {
            let scopes = networks.scopes_of(peer.parse().unwrap());
            let found = scopes.map(|it| it.require(Scope::Admin).is_ok());
            assert_eq!(found, is_admin, "{peer}");
        }
    }

    #[test]
    fn a_mistyped_entry_grants_nothing() {
        for (text, remedy) in [
            ("", "such as"),
            ("docker0", "such as"),
            ("0.0.0.0", "0.0.0.0/0"),
            ("10.0.0.0/33", "such as"),
            ("10.0.0.0/8=services", "such as"),
            ("10.0.0.0/8,services", "such as"),
            ("10.0.0.0/8 service", "expected scopes"),
            ("10.0.0.0/8 192.168.0.0/16", "networks with commas"),
            ("10.0.0.0/8 read", "http_reads"),
        ] {
            let error = WriteNetworks::default().add(text).expect_err(text);
            assert!(error.contains(remedy), "{text}: {error}");
        }
    }
}
