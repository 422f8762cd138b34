//! The validity of the HTTP server's certificates.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;

use super::server_files::HttpSecurity;
use super::tls::certificates;
use crate::api::{Finding, FindingKind};
use crate::daemon::files::is_special;

/// The warning covers the last fifth of the validity, by when automatic renewal is overdue.
const NOTICE_SHARE: u32 = 5;
const NOTICE_MIN: Duration = Duration::from_secs(2 * 3600);
const NOTICE_MAX: Duration = Duration::from_secs(14 * 24 * 3600);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Expiry {
    pub(crate) at: SystemTime,
    from: SystemTime,
    notice: Duration,
    file: PathBuf,
}

impl Expiry {
    /// The first expiry that stops clients: that of any certificate in the server's chain, or that
    /// of the last client CA.
    pub(crate) fn of(files: &HttpSecurity) -> Option<Self> {
        // The next client CA may be installed before its time.
        let client_cas = Self::all_in(files.client_ca.as_ref())
            .max()
            .map(|it| Expiry {
                from: SystemTime::UNIX_EPOCH,
                ..it
            });
        Self::all_in(files.certificate.as_ref())
            .chain(client_cas)
            .min()
    }

    fn all_in(file: Option<&PathBuf>) -> impl Iterator<Item = Self> {
        // A pipe can be read only once.
        let found = file
            .filter(|it| !is_special(it))
            .and_then(|it| certificates(it).ok());
        found.into_iter().flatten().filter_map(move |der| {
            let certificate = CertificateInner::<Raw>::from_der(&der).ok()?;
            let validity = certificate.tbs_certificate().validity();
            let [start, end] =
                [validity.not_before, validity.not_after].map(|it| it.to_unix_duration());
            Some(Expiry {
                at: SystemTime::UNIX_EPOCH + end,
                from: SystemTime::UNIX_EPOCH + start,
                notice: (end.saturating_sub(start) / NOTICE_SHARE).clamp(NOTICE_MIN, NOTICE_MAX),
                file: file?.clone(),
            })
        })
    }

    /// The problem, before the validity begins and once the expiry is near.
    pub(crate) fn finding(&self) -> Option<Finding> {
        if self.from > SystemTime::now() {
            let from = humantime::format_rfc3339_seconds(self.from);
            return Some(Finding::new(
                FindingKind::CertificateExpired,
                "An HTTP certificate is not yet valid",
                format!("{} is valid from {from}", self.file.display()),
                "check the clocks of this host and of the issuer",
            ));
        }
        let (kind, title) = match self.at.duration_since(SystemTime::now()) {
            Ok(left) if left > self.notice => return None,
            Ok(_) => (
                FindingKind::CertificateExpiring,
                "An HTTP certificate expires soon",
            ),
            Err(_) => (
                FindingKind::CertificateExpired,
                "An HTTP certificate has expired",
            ),
        };
        let (file, at) = (
            self.file.display(),
            humantime::format_rfc3339_seconds(self.at),
        );
        let remedy = "renew it, then reload the agent (SIGHUP)";
        Some(Finding::new(
            kind,
            title,
            format!("{file} is valid until {at}"),
            remedy,
        ))
    }
}
