//! Resolves join addresses and tracks join attempts.

pub(super) mod attempt;
pub(super) mod joins;
#[cfg(feature = "srv")]
mod resolv_conf;
pub(super) mod resolve;
#[cfg(feature = "srv")]
mod srv;

#[cfg(not(feature = "srv"))]
mod srv {
    pub(super) async fn hosts(_name: &str) -> Result<Vec<(String, u16)>, String> {
        Err("SRV lookups need rumord's `srv` feature".into())
    }
}
