//! Internal items for rumord's own binary, simulator, fuzzers and tests. Anything here may change in any
//! release. So may the fields, variants and methods that the API's types hide from their documentation.

pub mod member {
    pub use crate::member::internals::*;
    pub use crate::member::*;
}

pub mod wire {
    pub use crate::wire::*;
}

pub mod protocol {
    pub use crate::protocol::internals::*;
    pub use crate::protocol::*;
}

pub mod situation {
    pub use crate::util::situation::*;
}

#[cfg(feature = "runtime")]
pub mod node {
    pub use crate::node::internals::*;
    pub use crate::node::*;
}

#[cfg(all(feature = "store", unix))]
pub mod store {
    pub use crate::store::keyring_file::RingFile;
    pub use crate::store::outbox::*;
    pub use crate::store::*;
}

#[cfg(all(feature = "daemon", unix))]
pub mod daemon {
    #[cfg(feature = "locks")]
    pub use crate::daemon::locks::check_lock_messages;
    pub use crate::daemon::router::read_untrusted;

    pub mod credentials {
        pub use crate::daemon::credentials::*;
    }

    pub mod dns {
        pub use crate::daemon::dns::*;
    }

    pub mod keyring {
        pub use crate::daemon::credentials::keyring::*;
    }

    pub mod settings {
        pub use crate::daemon::loader::*;
        pub use crate::daemon::settings::*;
    }
}

#[cfg(all(feature = "daemon", unix))]
pub use crate::cli::run;
