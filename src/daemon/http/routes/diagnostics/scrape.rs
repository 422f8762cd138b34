//! `GET /metrics`: the metrics in the Prometheus text format.

use std::collections::{BTreeSet, HashMap};

use axum::extract::{Query, State};
use axum::http::{HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};

use super::problems;
use crate::api::{Problem, ProblemKind};
use crate::daemon::http::openapi::{Operation, string, strings};
use crate::daemon::http::state::App;
use crate::daemon::services::cluster_catalog::View;
use crate::daemon::services::cluster_catalog::table::ServiceTable;
use crate::member::{Availability, Health};

const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// Maximum services whose names become labels. Every agent exports them, so this bounds the series in Prometheus.
const NAMED_SERVICES_MAX: usize = 20;
/// Maximum services whose healthy instances are counted, apart from those that a scrape names.
const COUNTED_SERVICES_MAX: usize = 100;

/// Refuses no query: some scrapers add parameters of their own, and an error would cost every metric.
pub(crate) async fn metrics(State(app): State<App>, uri: Uri) -> Response {
    let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(&uri).unwrap_or_default();
    let lists = pairs.iter().filter(|(key, _)| key == "service");
    let names = lists.flat_map(|(_, list)| list.split(',').map(str::trim));
    let requested = Vec::from_iter(names.filter(|name| !name.is_empty()));
    let kind = HeaderValue::from_static(METRICS_TYPE);
    let snapshot = app.sampled().await;
    let problems = problems::known(&app, &snapshot).await;
    let view = app.view();
    let body = [
        app.metrics.render(&snapshot),
        problem_gauges(&problems),
        service_gauges(&view),
        healthy_gauge(&view, &problems, &requested),
        lost_gauge(&view, &problems),
        flap_counter(&app),
        voters_gauge(&app).await,
        expiry_gauge(&app),
    ]
    .concat();
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

pub(crate) fn metrics_doc() -> Operation {
    Operation::new("metrics", "Get metrics")
        .without_input()
        .query(
            "service",
            strings(),
            "A service that always gets a series in `rumord_service_healthy_instances`, which is 0 \
             if the service is absent. For several, repeat it or separate the names with commas.",
        )
        .response(200, "Metrics in the Prometheus text format.")
        .content(200, METRICS_TYPE, string())
}

/// A gauge with its `samples` by labels. These bypass the metrics library's recorder, which never drops a series, and
/// would keep that of a vanished service.
fn gauge(name: &str, help: &str, samples: impl IntoIterator<Item = (String, usize)>) -> String {
    let lines = samples
        .into_iter()
        .map(|(labels, value)| format!("{name}{labels} {value}\n"));
    format!(
        "# HELP {name} {help}\n# TYPE {name} gauge\n{}",
        String::from_iter(lines)
    )
}

fn label(name: &str, value: &str) -> String {
    let value = value
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n");
    format!("{{{name}=\"{value}\"}}")
}

/// A sample for each of the first few `services`, and one without a name that counts the rest.
fn named<'a>(key: &str, mut services: impl Iterator<Item = &'a str>) -> Vec<(String, usize)> {
    let first = services.by_ref().take(NAMED_SERVICES_MAX);
    let mut samples = Vec::from_iter(first.map(|service| (label(key, service), 1)));
    samples.push((label(key, ""), services.count()));
    samples
}

fn down_services(problems: &[Problem]) -> impl Iterator<Item = &str> {
    let down = problems
        .iter()
        .filter(|problem| problem.kind() == Some(ProblemKind::ServiceDown));
    down.filter_map(|problem| problem.service.as_deref())
}

/// The services that are down and have no instance left at all, not even an unhealthy one.
fn lost_gauge(view: &View, problems: &[Problem]) -> String {
    let is_lost = |name: &&str| ServiceTable::of(view).instances(name).next().is_none();
    gauge(
        "rumord_service_lost",
        "1 for up to 20 services that have lost their last instance to a failure; the empty name counts the rest.",
        named("name", down_services(problems).filter(is_lost)),
    )
}

fn problem_gauges(problems: &[Problem]) -> String {
    let of_kind = |kind: ProblemKind| {
        problems
            .iter()
            .filter(move |problem| problem.kind == kind.as_str())
    };
    // The problems of locks need a request to other agents, which a scrape does not make.
    let counts = ProblemKind::ALL
        .iter()
        .filter(|kind| !kind.is_about_locks())
        .map(|&kind| {
            let labels = format!(
                r#"{{kind="{}",severity="{}"}}"#,
                kind.as_str(),
                kind.severity()
            );
            (labels, of_kind(kind).count())
        });
    let help =
        "1 for up to 20 services without a healthy instance; the empty name counts the rest.";
    gauge(
        "rumord_problems",
        "Problems that this agent lists, except those of locks.",
        counts,
    ) + &gauge(
        "rumord_service_down",
        help,
        named("service", down_services(problems)),
    )
}

fn service_gauges(view: &View) -> String {
    let table = ServiceTable::of(view);
    let instances = table.all_instances();
    let own = view.members().filter(|(member, ..)| member.local);
    let checks = own.flat_map(|(.., services)| {
        let of_instances = services
            .instances()
            .flat_map(|instance| instance.get().checks.iter());
        of_instances
            .map(|check| check.status)
            .chain(services.node_checks().iter().map(|check| check.status))
    });
    [
        gauge(
            "rumord_services",
            "Services in the cluster.",
            [(String::new(), table.names().count())],
        ),
        gauge(
            "rumord_service_instances",
            "Service instances in the cluster.",
            by_health(instances.map(|instance| instance.health())),
        ),
        gauge(
            "rumord_checks",
            "Health checks of this agent.",
            by_health(checks),
        ),
    ]
    .concat()
}

/// Counts the instances that [`Availability::select`] would return, without listing them: the available ones, or if
/// there are none, the fallbacks on suspect members.
#[derive(Default)]
struct Routable {
    available: usize,
    fallbacks: usize,
}

impl Routable {
    fn add(&mut self, availability: Availability) {
        self.available += usize::from(availability == Availability::Available);
        self.fallbacks += usize::from(availability == Availability::Fallback);
    }

    fn count(&self) -> usize {
        match self.available {
            0 => self.fallbacks,
            available => available,
        }
    }
}

/// Counts the healthy instances of each `requested` service. It adds the services with the fewest, because those are
/// the ones that alerts look for.
fn healthy_gauge(view: &View, problems: &[Problem], requested: &[&str]) -> String {
    // By lower-case name, with the first spelling.
    let mut services = HashMap::<_, (_, Routable)>::new();
    for instance in ServiceTable::of(view).all_instances() {
        let name = instance.indexed.name();
        let (_, routable) = services
            .entry(name.to_ascii_lowercase())
            .or_insert((name, Routable::default()));
        routable.add(instance.availability());
    }
    let listed = services
        .values()
        .map(|(name, routable)| (routable.count(), *name));
    // A service that is down and has no instances left counts as 0. The problems may come from an earlier view, so a
    // service that is listed again is not added twice.
    let lost =
        down_services(problems).filter(|name| !services.contains_key(&name.to_ascii_lowercase()));
    // The set sorts the pairs by count.
    let fewest = BTreeSet::from_iter(listed.chain(lost.map(|name| (0, name))))
        .into_iter()
        .take(COUNTED_SERVICES_MAX);
    let requested = requested.iter().map(|&name| {
        let service = services.get(&name.to_ascii_lowercase());
        (service.map_or(0, |(_, routable)| routable.count()), name)
    });
    let samples = BTreeSet::from_iter(fewest.chain(requested)).into_iter();
    gauge(
        "rumord_service_healthy_instances",
        "Instances that receive traffic, for the 100 services with the fewest and those that the scrape names.",
        samples.map(|(count, name)| (label("name", name), count)),
    )
}

fn flap_counter(app: &App) -> String {
    let name = "rumord_service_flaps_total";
    let count = app.views.cache.outages().flaps();
    let help = "Failures of service instances that had already failed twice in 30 minutes.";
    format!("# HELP {name} {help}\n# TYPE {name} counter\n{name} {count}\n")
}

async fn voters_gauge(app: &App) -> String {
    gauge(
        "rumord_lock_voters_absent",
        "1 if this agent knows of a lock group, but of no running voter in it.",
        [(
            String::new(),
            usize::from(app.process.are_voters_absent().await),
        )],
    )
}

fn by_health(states: impl Iterator<Item = Health>) -> [(String, usize); 3] {
    let states = Vec::from_iter(states);
    [Health::Passing, Health::Warning, Health::Critical].map(|health| {
        (
            label("health", health.as_str()),
            states.iter().filter(|&&it| it == health).count(),
        )
    })
}

fn expiry_gauge(app: &App) -> String {
    let expiry = app.process.credentials.expiry().at();
    let time = expiry.and_then(|expiry| expiry.duration_since(std::time::UNIX_EPOCH).ok());
    gauge(
        "rumord_certificate_expiry_timestamp_seconds",
        "The first expiry of the HTTP server's certificates, or 0 without TLS.",
        [(
            String::new(),
            usize::try_from(time.unwrap_or_default().as_secs()).unwrap_or(usize::MAX),
        )],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_of_routable_instances_agrees_with_discovery() {
        use Availability::{Available, Fallback, Unavailable};
        let states = [
            Unavailable,
            Fallback,
            Fallback,
            Available,
            Fallback,
            Available,
        ];
        let mut routable = Routable::default();
        for (last, &state) in states.iter().enumerate() {
            routable.add(state);
            let selected = Availability::select(states[..=last].iter().map(|&it| (it, ())));
            assert_eq!(routable.count(), selected.len());
        }
    }
}
