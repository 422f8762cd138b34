//! Internal items for rumord's own binary, simulator, fuzzers and tests. Anything here may change in any
//! release. So may the fields, variants and methods that the API's types hide from their documentation.

pub mod member {
    pub use crate::member::{internals::*, *};
}

pub mod wire {
    pub use crate::wire::*;
}

pub mod protocol {
    pub use crate::protocol::{internals::*, *};
}

pub mod situation {
    pub use crate::situation::*;
}

#[cfg(feature = "runtime")]
pub mod node {
    pub use crate::node::{internals::*, *};
}

#[cfg(all(feature = "store", unix))]
pub mod daemon {
    #[cfg(feature = "locks")]
    pub use crate::daemon::locks::check_lock_messages;

    pub mod credentials {
        pub use crate::daemon::credentials::*;
    }

    #[cfg(feature = "daemon")]
    pub mod dns {
        pub use crate::daemon::dns::*;
    }

    pub mod handlers {
        pub use crate::daemon::handlers::*;
    }

    #[cfg(feature = "daemon")]
    pub mod http {
        pub use crate::daemon::http::*;
    }

    pub mod keyring {
        pub use crate::daemon::keyring::*;
    }

    #[cfg(feature = "daemon")]
    pub mod settings {
        pub use crate::daemon::settings::*;
    }

    pub mod store {
        pub use crate::daemon::store::*;
    }
}

#[cfg(all(feature = "daemon", unix))]
pub use crate::cli::run;
