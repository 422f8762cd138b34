//! The validity of the HTTP server's certificates.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;

use super::pem::certificates;
use super::server_files::HttpSecurity;
use crate::api::{Problem, ProblemKind};
use crate::system::files::is_special;

/// The warning covers the last fifth of the validity, by when automatic renewal is overdue.
const NOTICE_SHARE: u32 = 5;
/// Two weeks are enough to renew by hand, so a long-lived certificate warns no earlier.
const NOTICE_MAX: Duration = Duration::from_hours(14 * 24);

/// The certificates that clients depend on: the server's chain, and the client CA that lasts longest. They are sorted
/// by expiry.
#[derive(Default, Debug)]
pub(crate) struct Expiry(Vec<Validity>);

/// The validity of one certificate. `until` is the first field, so the derived order is that of expiry.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Validity {
    until: SystemTime,
    from: SystemTime,
    /// How long before `until` the warning begins.
    notice: Duration,
    file: PathBuf,
}

impl Expiry {
    pub(crate) fn of(files: &HttpSecurity) -> Self {
        // Clients can connect while any CA is valid, so only the last expiry counts. Its start is ignored, because the
        // next CA may be installed before its time.
        let client_ca = Validity::all_in(files.client_ca.as_ref())
            .max()
            .map(|validity| Validity {
                from: SystemTime::UNIX_EPOCH,
                ..validity
            });
        let mut all = Vec::from_iter(Validity::all_in(files.certificate.as_ref()).chain(client_ca));
        all.sort();
        Expiry(all)
    }

    /// The first expiry, or `None` without TLS.
    pub(crate) fn at(&self) -> Option<SystemTime> {
        self.0.first().map(|validity| validity.until)
    }

    /// The most urgent problem of any of the certificates.
    pub(crate) fn problem(&self) -> Option<Problem> {
        self.problem_at(SystemTime::now())
    }

    fn problem_at(&self, now: SystemTime) -> Option<Problem> {
        let problems = self.0.iter().filter_map(|validity| validity.problem(now));
        // Kinds are ordered by urgency.
        problems.min_by_key(Problem::kind)
    }
}

impl Validity {
    fn new(from: SystemTime, until: SystemTime, file: PathBuf) -> Self {
        let length = until.duration_since(from).unwrap_or_default();
        Validity {
            until,
            from,
            notice: NOTICE_MAX.min(length / NOTICE_SHARE),
            file,
        }
    }

    fn all_in(file: Option<&PathBuf>) -> impl Iterator<Item = Self> {
        // A pipe is skipped, because it can be read only once, and the TLS configuration needs that read.
        let found = file
            .filter(|path| !is_special(path))
            .and_then(|path| certificates(path).ok());
        found.into_iter().flatten().filter_map(move |der| {
            let certificate = CertificateInner::<Raw>::from_der(&der).ok()?;
            let validity = certificate.tbs_certificate().validity();
            let [from, until] = [validity.not_before, validity.not_after]
                .map(|time| SystemTime::UNIX_EPOCH + time.to_unix_duration());
            Some(Validity::new(from, until, file?.clone()))
        })
    }

    /// The problem, before the validity begins and once the expiry is near.
    fn problem(&self, now: SystemTime) -> Option<Problem> {
        let file = self.file.display();
        if self.from > now {
            let from = humantime::format_rfc3339_seconds(self.from);
            return Some(Problem::new(
                ProblemKind::CertificateExpired,
                "An HTTP certificate is not yet valid",
                format!("{file} is valid from {from}"),
                "check the clocks of this host and of the issuer",
            ));
        }
        let (kind, title) = match self.until.duration_since(now) {
            Ok(left) if left > self.notice => return None,
            Ok(_) => (
                ProblemKind::CertificateExpiring,
                "An HTTP certificate expires soon",
            ),
            Err(_) => (
                ProblemKind::CertificateExpired,
                "An HTTP certificate has expired",
            ),
        };
        let until = humantime::format_rfc3339_seconds(self.until);
        Some(Problem::new(
            kind,
            title,
            format!("{file} is valid until {until}"),
            "renew it, then reload the agent (SIGHUP)",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 60;

    /// The title of the problem at minute `now`, for certificates with these first and last minutes.
    fn title(periods: &[(u64, u64)], now: u64) -> String {
        let time = |minute: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(minute * 60);
        let validity =
            |&(from, until): &(u64, u64)| Validity::new(time(from), time(until), "a".into());
        let problem = Expiry(periods.iter().map(validity).collect()).problem_at(time(now));
        problem.map(|it| it.title).unwrap_or_default()
    }

    #[test]
    fn the_notice_is_a_share_of_the_validity() {
        assert_eq!(title(&[(0, 60)], 47), "");
        assert!(title(&[(0, 60)], 49).ends_with("expires soon"));
        assert!(title(&[(0, 60)], 61).ends_with("has expired"));
        assert_eq!(title(&[(0, 365 * DAY)], 350 * DAY), "");
    }

    #[test]
    fn every_certificate_of_the_chain_counts() {
        let (now, leaf) = (100 * DAY, (100 * DAY, 101 * DAY));
        assert_eq!(title(&[leaf, (0, 900 * DAY)], now), "");
        assert!(title(&[leaf, (0, 103 * DAY)], now).ends_with("expires soon"));
        assert!(title(&[leaf, (now + 1, 900 * DAY)], now).ends_with("not yet valid"));
        assert!(title(&[(0, now + 1), (now + 1, 900 * DAY)], now).ends_with("not yet valid"));
    }
}
