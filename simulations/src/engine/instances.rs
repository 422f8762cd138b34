//! Service instances like those that a container scheduler registers.

use std::ops::Range;

use rand::{Rng, RngExt};
use rumord::member::{Check, Health, ServiceInstance};

/// The hexadecimal digits in each group of a UUID, which identifies a scheduler's task.
const UUID_GROUP_DIGITS: [usize; 5] = [8, 4, 4, 4, 12];
/// The hexadecimal digits of a Git commit hash.
const COMMIT_DIGITS: usize = 40;
/// The ports that the scheduler assigns to instances.
const DYNAMIC_PORTS: Range<u16> = 20_000..32_000;

/// An instance of the service `svc{service}` with a random ID, two proxy tags, a commit hash and
/// one passing check.
pub(crate) fn instance(service: usize, rng: &mut impl Rng) -> ServiceInstance {
    let name = format!("svc{service}");
    let task = UUID_GROUP_DIGITS.map(|digits| hex(digits, rng)).join("-");
    let rule = format!("traefik.http.routers.{name}.rule=Host(`{name}.example.com`)");
    let mut instance = ServiceInstance::new(&name, rng.random_range(DYNAMIC_PORTS))
        .with_id(format!("{name}-{task}"))
        .with_tag("traefik.enable=true")
        .with_tag(rule)
        .with_meta("commit", hex(COMMIT_DIGITS, rng))
        .with_health(Health::Passing, "");
    for check in &mut instance.checks {
        check.id = format!("service:{}", instance.id);
        check.name = format!("Service '{name}' check");
        check.kind = "ttl".into();
    }
    instance
}

/// Fails a passing check, and lets any other recover.
pub(crate) fn toggle(check: &mut Check) {
    (check.status, check.output) = match check.status {
        Health::Passing => (Health::Critical, "TTL expired".into()),
        _ => (Health::Passing, String::new()),
    };
}

/// Random hexadecimal digits.
pub(crate) fn hex(digits: usize, rng: &mut impl Rng) -> String {
    let digit = |_| char::from(b"0123456789abcdef"[rng.random_range(0..16)]);
    (0..digits).map(digit).collect()
}
