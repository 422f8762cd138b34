//! Replays the metrics of real agents through the shipped alert rules, with `promtool`.
//!
//! Alerts take minutes, so each scrape stands for as long as the test says.

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value, json};

use crate::tools::{self, repository};
use crate::{Agent, Dir};

const RULES: &str = "config/prometheus/alerts.yml";
/// A busy test machine raises these.
const OF_LOAD: &str = r#"alertname!="RumordHostStarved",kind!="agent-stalling""#;

/// A timeline of scrapes, one for each minute, and the alerts that it must raise.
pub struct Recording {
    files: Vec<String>,
    /// The content of the files.
    rules: String,
    /// Adds the target label `service`, as Prometheus Operator does.
    has_service_label: bool,
    minutes: Vec<BTreeMap<String, String>>,
    expectations: Vec<Value>,
}

impl Recording {
    /// Starts an empty timeline. It needs `promtool`.
    pub fn start() -> Self {
        tools::require("promtool");
        let empty = Recording {
            files: Vec::new(),
            rules: String::new(),
            has_service_label: false,
            minutes: Vec::new(),
            expectations: Vec::new(),
        };
        empty.with_rules(RULES)
    }

    /// Adds the rules in a `file` of the repository.
    #[must_use]
    pub fn with_rules(mut self, file: &str) -> Self {
        self.rules += &fs::read_to_string(repository(file)).expect("read the rules");
        self.files.push(repository(file));
        self
    }

    /// Labels the series as Prometheus Operator does.
    #[must_use]
    pub fn under_operator(self) -> Self {
        Recording {
            has_service_label: true,
            ..self
        }
    }

    /// Holds the `scrapes` for `minutes`, in which no alert may fire.
    pub fn quiet(&mut self, scrapes: &[Option<String>], minutes: usize) {
        for minute in self.hold(scrapes, minutes) {
            self.expect(minute, &format!("ALERTS{{{OF_LOAD}}}"), 0);
        }
    }

    /// Holds the `scrapes` for half an hour. Exactly one alert with these `labels` must fire within
    /// `delay` minutes and stay, and no other may.
    pub fn outage(&mut self, scrapes: &[Option<String>], labels: &str, delay: usize) {
        let minutes = self.hold(scrapes, 30);
        self.expect_only(minutes.clone(), labels);
        for minute in minutes.skip(delay) {
            self.expect(minute, &format!("ALERTS{{{labels}}}"), 1);
        }
    }

    /// Holds the `scrapes` for `minutes`, in which only an alert with these `labels` may fire. It must
    /// if it `is_due`.
    pub fn passing(
        &mut self,
        scrapes: &[Option<String>],
        minutes: usize,
        labels: &str,
        is_due: bool,
    ) {
        let minutes = self.hold(scrapes, minutes);
        self.expect_only(minutes.clone(), labels);
        for minute in minutes.filter(|_| is_due) {
            self.expect(minute, &format!("ALERTS{{{labels}}}"), 1);
        }
    }

    fn expect_only(&mut self, minutes: std::ops::Range<usize>, labels: &str) {
        for minute in minutes {
            self.expect(
                minute,
                &format!("ALERTS{{{OF_LOAD}}} unless ALERTS{{{labels}}}"),
                0,
            );
        }
    }

    fn expect(&mut self, minute: usize, alerts: &str, count: usize) {
        let firing = format!(r#"({alerts}) and ALERTS{{alertstate="firing"}}"#);
        let (query, samples) = match count {
            0 => (firing, json!([])),
            _ => (
                format!("count({firing})"),
                json!([{"labels": "{}", "value": count}]),
            ),
        };
        let time = format!("{minute}m");
        self.expectations
            .push(json!({"expr": query, "eval_time": time, "exp_samples": samples}));
    }

    fn hold(&mut self, scrapes: &[Option<String>], minutes: usize) -> std::ops::Range<usize> {
        let mut samples = BTreeMap::new();
        for (number, scrape) in (1..).zip(scrapes) {
            let up = format!("up {}", u8::from(scrape.is_some()));
            let lines = scrape.iter().flat_map(|it| it.lines()).chain([&*up]);
            samples.extend(lines.filter_map(|line| self.sample(line, number)));
        }
        let first = self.minutes.len();
        self.minutes.resize(first + minutes, samples);
        first..first + minutes
    }

    /// The series and value in `line`, if the rules use it.
    fn sample(&self, line: &str, instance: usize) -> Option<(String, String)> {
        let (series, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        let labels = match self.has_service_label {
            true => format!(
                r#"service="rumord",{}"#,
                labels.replace("service=", "exported_service=")
            ),
            false => labels.into(),
        };
        // Prometheus drops empty labels.
        let labels = labels
            .replace(r#"exported_service="""#, "")
            .replace(r#"service="""#, "");
        let series = format!(r#"{name}{{job="rumord",instance="n{instance}",{labels}"#);
        self.rules.contains(name).then(|| (series, value.into()))
    }

    /// Runs the rules, and panics if an expectation fails.
    pub fn verify(self) {
        let mut all = BTreeMap::<&str, Vec<&str>>::new();
        for series in self.minutes.iter().flat_map(BTreeMap::keys) {
            let values = self
                .minutes
                .iter()
                .map(|it| it.get(series).map_or("stale", String::as_str));
            all.entry(series).or_insert_with(|| values.collect());
        }
        let input = all
            .iter()
            .map(|(series, values)| json!({"series": series, "values": values.join(" ")}));
        let test = json!({
            "rule_files": self.files,
            "evaluation_interval": "1m",
            "tests": [{
                "interval": "1m",
                "input_series": Vec::from_iter(input),
                "promql_expr_test": self.expectations,
            }],
        });
        let dir = Dir::new();
        let file = dir.write("test.yml", &test.to_string());
        let output = tools::run("promtool", &["test", "rules", &file], "");
        let report = [output.stdout, output.stderr].concat();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&report)
        );
    }
}

/// The metrics of each agent, or `None` if it does not answer.
pub fn scrape<'a>(agents: impl IntoIterator<Item = &'a Agent>) -> Vec<Option<String>> {
    let metrics = |agent: &Agent| Some(agent.get("/metrics")?.body);
    agents.into_iter().map(metrics).collect()
}
