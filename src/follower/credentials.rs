//! The token and certificates of a follower.

#[cfg(feature = "follower-tls")]
mod tls;

use std::fmt;

use hyper::header::HeaderValue;
use zeroize::Zeroizing;

use super::{Access, Agent, FollowError};

/// A follower's token, client certificate and trusted CAs. The default sends no credentials and
/// verifies `https` agents with the system's CA certificates.
///
/// ```no_run
/// # #[cfg(feature = "follower-tls")]
/// # fn run() -> Result<(), Box<dyn std::error::Error>> {
/// use rumord::follower::{Credentials, Follower};
///
/// let credentials = Credentials::default()
///     .token(std::fs::read_to_string("token")?)
///     .ca_certificates(std::fs::read("ca.pem")?);
/// let follower = Follower::start_with(["https://n1.example:7481"], &credentials)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Credentials {
    token: Option<Zeroizing<String>>,
    #[cfg(feature = "follower-tls")]
    certificates: tls::Certificates,
}

impl Credentials {
    /// Sends a bearer token, without surrounding white space. Over `http` it is not encrypted.
    #[must_use]
    pub fn token(mut self, token: impl AsRef<str>) -> Self {
        self.token = Some(token.as_ref().trim().to_owned().into());
        self
    }

    pub(super) fn validate(
        &self,
        #[cfg_attr(not(feature = "follower-tls"), expect(unused_variables))] agents: &[Agent],
    ) -> Result<Access, FollowError> {
        let token = self.token.as_deref();
        Ok(Access {
            authorization: token.map(|token| bearer(token)).transpose()?,
            #[cfg(feature = "follower-tls")]
            tls: self.certificates.client(agents)?,
            #[cfg(not(feature = "follower-tls"))]
            tls: None,
        })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

fn bearer(token: &str) -> Result<HeaderValue, FollowError> {
    let is_valid = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    let header = HeaderValue::try_from(format!("Bearer {token}")).ok();
    let mut header = header.filter(|_| is_valid).ok_or_else(|| {
        let problem = "the token must be one word of visible ASCII characters";
        FollowError::Credentials(problem.into())
    })?;
    header.set_sensitive(true);
    Ok(header)
}
