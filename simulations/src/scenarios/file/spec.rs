//! The simulated environment that a scenario file describes.

use rumord_scenario::{File, Input};
use toml::Spanned;

use super::NO_SPAN;
use crate::environment::spec::{Spec, latency};
use crate::environment::{Environment, settings};

/// Reads the flags, zones and latencies, and notes the keys that only real agents use.
pub fn read(file: &File, input: &Input) -> Result<Spec, String> {
    type Setter = fn(&mut Spec, &str) -> Result<(), String>;
    let mut spec = read_flags(file, input)?;
    spec.fanout = file.fanout;

    let fields: [(&[Spanned<String>], Setter); 4] = [
        (&file.zones, |spec, text| {
            text.parse().map(|zone| spec.zones.push(zone))
        }),
        (file.latency.as_slice(), |spec, text| {
            latency(text).map(|value| spec.latency = Some(value))
        }),
        (&file.zone_latency, |spec, text| {
            text.parse().map(|value| spec.zone_latency.push(value))
        }),
        (file.jitter.as_slice(), |spec, text| {
            text.parse().map(|value| spec.jitter = Some(value))
        }),
    ];

    // The environment is validated after each value, so that an error points at its line.
    for (values, set) in fields {
        for value in values {
            set(&mut spec, value.get_ref())
                .and_then(|()| Environment::new(spec.clone()))
                .map_err(|problem| input.error(value.span(), problem))?;
        }
    }

    if let Some(tags) = file.zone_tags.as_ref().filter(|tags| *tags.get_ref()) {
        if spec.zones.is_empty() {
            let problem = "`zone_tags` needs zones; add some, such as zones = [\"a\", \"b\"]";
            return Err(input.error(tags.span(), problem));
        }
        spec.zone_tags = true;
    }

    // These keys apply only to real agents.
    for (key, given) in [
        ("disks", file.disks.is_some()),
        ("memory_growth_mib", file.bounds.memory_growth_mib.is_some()),
        ("files_growth", file.bounds.files_growth.is_some()),
        ("threads_growth", file.bounds.threads_growth.is_some()),
        (
            "log_kib_per_minute",
            file.bounds.log_kib_per_minute.is_some(),
        ),
    ] {
        if given {
            spec.ignored.extend([key.to_owned()]);
        }
    }
    Ok(spec)
}

/// Reads `--key value` and `--key=value` pairs from `flags`.
fn read_flags(file: &File, input: &Input) -> Result<Spec, String> {
    let mut spec = Spec::default();
    let mut words = file.flags.iter();
    while let Some(word) = words.next() {
        let text = word.get_ref();
        let key_and_value = text.strip_prefix("--").and_then(|flag| {
            flag.split_once('=')
                .or_else(|| Some((flag, words.next()?.get_ref().as_str())))
        });
        key_and_value
            .filter(|(key, _)| !key.contains(' '))
            .ok_or_else(|| format!("invalid flag {text:?}; write it like \"--profile=wan\""))
            .and_then(|(key, value)| settings::set(&mut spec, key, value))
            .map_err(|problem| input.error(word.span(), problem))?;
    }

    settings::resolve(spec.profile(), &spec.settings).map_err(|problem| {
        input.error(file.flags.first().map_or(NO_SPAN, Spanned::span), problem)
    })?;
    Ok(spec)
}
