//! Service instances like those that a container scheduler registers.

use rand::{Rng, RngExt};
use rumord::member::{Check, Health, ServiceInstance};

/// An instance of the service `svc{service}` with a random ID, two proxy tags, a commit hash and
/// one passing check.
pub(crate) fn instance(service: usize, rng: &mut impl Rng) -> ServiceInstance {
    let name = format!("svc{service}");
    let task = [8, 4, 4, 4, 12].map(|digits| hex(digits, rng)).join("-");
    let rule = format!("traefik.http.routers.{name}.rule=Host(`{name}.example.com`)");
    let mut instance = ServiceInstance::new(&name, rng.random_range(20_000..32_000))
        .with_id(format!("{name}-{task}"))
        .with_tag("traefik.enable=true")
        .with_tag(rule)
        .with_meta("commit", hex(40, rng))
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
