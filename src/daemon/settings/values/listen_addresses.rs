//! The value of the settings `http` and `dns`.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use crate::node::AddressSpec;

/// The suffix of an address that the host may lack when the agent starts.
pub(crate) const OPTIONAL: char = '?';

/// The addresses of one server. It is off if there are none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ListenAddresses {
    pub(crate) required: Vec<SocketAddr>,
    /// The addresses that end in [`OPTIONAL`], each with a port. They stay unresolved. Otherwise a reload would see
    /// changed settings whenever such an interface has come up since the start.
    pub(crate) optional: Vec<AddressSpec>,
}

impl ListenAddresses {
    pub(crate) fn of(required: impl IntoIterator<Item = SocketAddr>) -> Self {
        ListenAddresses {
            required: required.into_iter().collect(),
            optional: Vec::new(),
        }
    }

    pub(crate) fn is_off(&self) -> bool {
        self.required.is_empty() && self.optional.is_empty()
    }

    /// All addresses, for access rules. An optional interface or network counts as the wildcard. It could get any
    /// address, so the rules must assume that it is exposed.
    pub(crate) fn possible(&self) -> impl Iterator<Item = SocketAddr> {
        self.with(|address| {
            let ip = address.ip().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            Some((ip, address.port()?).into())
        })
    }

    /// The addresses that are known without a look at the interfaces.
    pub(crate) fn known(&self) -> impl Iterator<Item = SocketAddr> {
        self.with(|address| Some((address.ip()?, address.port()?).into()))
    }

    /// The addresses that can be resolved now.
    pub(crate) fn current(&self) -> impl Iterator<Item = SocketAddr> {
        self.with(AddressSpec::local_address)
    }

    /// The required addresses, followed by the optional ones for which `resolve` gives an address.
    fn with(
        &self,
        resolve: fn(&AddressSpec) -> Option<SocketAddr>,
    ) -> impl Iterator<Item = SocketAddr> {
        let optional = self.optional.iter().filter_map(resolve);
        self.required.iter().copied().chain(optional)
    }
}

impl fmt::Display for ListenAddresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_off() {
            return f.write_str("off");
        }
        let required = self.required.iter().map(SocketAddr::to_string);
        let optional = self
            .optional
            .iter()
            .map(|address| format!("{address}{OPTIONAL}"));
        f.write_str(&Vec::from_iter(required.chain(optional)).join(","))
    }
}
