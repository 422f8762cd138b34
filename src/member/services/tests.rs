//! Tests of the encoding of instances and free-form tags.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use proptest::prelude::*;

use super::*;
use crate::member::keyed_hash;

fn web(port: u16) -> ServiceInstance {
    ServiceInstance::new("web", port).with_id(format!("web-{port}"))
}

fn encode(instances: impl IntoIterator<Item = ServiceInstance>) -> Result<Metadata, ServiceError> {
    initial_metadata(
        &Tags::new(),
        &ServiceSet::new(instances.into_iter().collect(), Vec::new()),
    )
}

/// Text that compresses like a container ID.
fn noise(seed: u16, words: u64) -> String {
    let words: Vec<_> = (0..words)
        .map(|word| format!("{:016x}", keyed_hash(word, &seed.to_be_bytes())))
        .collect();
    words.concat()
}

#[test]
fn plain_services_need_no_attribute() {
    let metadata = encode([ServiceInstance::new("web", 80)]).unwrap();
    assert_eq!((metadata.tags.len(), metadata.services.len()), (0, 1));
}

#[test]
fn the_layout_is_fixed() {
    let instance = ServiceInstance::new("n", 80)
        .with_id("i")
        .with_address("a")
        .with_weight(2)
        .with_tag("t")
        .with_meta("k", "v");
    let metadata = encode([instance.with_health(Health::Warning, "x|y\n")]).unwrap();
    assert_eq!(metadata.tags["_rumord.health"], "wx y|");
    let text = &metadata.tags["_rumord.services"];
    assert_eq!(
        text,
        "=1:1:i1:n1:a80:2:1:0:1:1:t1:1:k1:v1:13:application:i18:Application health11:application0:0:"
    );
    let compressed = compression::compress(text).unwrap();
    assert_eq!(compression::expand(&compressed).as_ref(), Some(text));
    let compressed = BASE64.decode(compressed).unwrap();
    assert_eq!(
        miniz_oxide::inflate::decompress_to_vec(&compressed).unwrap(),
        b"\0\0\0\x01\0\0\0\x01i\0\0\0\x01n\0\0\0\x01a\0\x50\0\x02\0\x01\0\0\
          \0\0\0\x01\0\0\0\x01t\0\0\0\x01\0\0\0\x01k\0\0\0\x01v\0\0\0\x01\
          \0\0\0\x0dapplication:i\0\0\0\x12Application health\0\0\0\x0bapplication\0\0\0\0\
          \0\0\0\0"
    );
}

/// Digests cover these bytes. If a new version of the compressor changes them, it cannot be used.
#[test]
fn definitions_compress_to_fixed_bytes() {
    let instance = |n: u16| {
        let name = ["web", "checkout-api", "postgres"][usize::from(n % 3)];
        ServiceInstance::new(name, 20_000 + n)
            .with_id(format!("_nomad-task-{}-{name}-http", noise(n, 2)))
            .with_address(format!("172.17.{}.{}", n / 200, n % 200))
            .with_tag("traefik.enable=true")
            .with_tag(format!("urlprefix-/{name}/v{}", n % 7))
            .with_meta("commit", noise(n / 10, 1))
            .with_health(Health::Passing, "")
    };
    // The largest exceeds the compressor's window of 32 KiB several times.
    let found = [1, 17, 100, 400].map(|count| {
        let metadata = encode((0..count).map(instance)).unwrap();
        let compressed = compression::compress(&metadata.tags["_rumord.services"]).unwrap();
        (compressed.len(), crc32fast::hash(compressed.as_bytes()))
    });
    let expected = [
        (232, 3_495_662_262),
        (1146, 1_107_837_344),
        (5467, 3_151_106_508),
        (22_110, 944_220_206),
    ];
    assert_eq!(found, expected);
}

#[test]
fn the_summary_has_the_first_usable_instance_on_the_members_address() {
    let instances = [
        web(1).with_health(Health::Critical, ""),
        web(2).with_address("192.0.2.1"),
        web(3).with_tag("urlprefix-/api").with_tag("v=2"),
        web(4),
        ServiceInstance::new("no-port", 0),
    ];
    let expected = Service {
        name: "web".parse().unwrap(),
        port: 3,
        tags: Tags::from([("v".into(), "2".into())]),
    };
    let metadata = encode(instances).unwrap();
    assert_eq!(*metadata.service_summary(), [expected]);
    assert_eq!(metadata.services, []);
}

#[test]
fn a_second_instance_replaces_the_plain_services() {
    let mut metadata = encode([ServiceInstance::new("web", 80)]).unwrap();
    let plain = metadata.services.clone();
    assert_eq!(metadata.service_summary(), plain);

    let set = ServiceSet::new(vec![web(80), web(81)], Vec::new());
    metadata
        .set_services(&set, &mut Compression::default())
        .unwrap();
    assert_eq!(metadata.services, []);
    assert_eq!(metadata.service_summary(), plain);
}

proptest! {
    #[test]
    fn reading_in_place_agrees_with_the_decoded_set(
        instances in prop::collection::vec(("[abA]", 0..3u16, 0..3usize, any::<bool>()), 0..8),
        node_health in prop::option::of(0..3usize),
    ) {
        let instances = instances.into_iter().zip(0..).map(|((name, port, health, is_remote), id)| {
            ServiceInstance::new(name, port)
                .with_id(format!("i{id}"))
                .with_address(if is_remote { "192.0.2.1" } else { "127.0.0.1" })
                .with_health(Health::ALL[health], "")
        });
        let node_checks = node_health.map(|health| web(1).with_health(Health::ALL[health], "").checks);
        let set = ServiceSet::new(instances.collect(), node_checks.unwrap_or_default());
        let metadata = initial_metadata(&Tags::new(), &set).unwrap();

        let summary = metadata.service_summary();
        for name in ["a", "B", "c"] {
            let serves = crate::member::serves(&metadata.tags, &metadata.services, name);
            prop_assert_eq!(serves, set.serving(name).next().is_some());

            let is_local = |one: &&ServiceInstance| one.address.as_deref() == Some("127.0.0.1");
            let first = set.serving(name).filter(is_local).map(|one| one.port).find(|&port| port != 0);
            let listed = summary.iter().filter(|one| one.name.as_str().eq_ignore_ascii_case(name));
            prop_assert_eq!(Vec::from_iter(listed.map(|one| one.port)), Vec::from_iter(first));
        }
    }
}

#[test]
fn five_hundred_container_instances_fit_even_if_all_fail() {
    for health in Health::ALL {
        let instances = (1..=500).map(|port| {
            let router = format!("traefik.http.routers.shop{port}");
            ServiceInstance::new(format!("shop{port}"), port)
                .with_id(noise(port, 2))
                .with_tag(format!("{router}.rule=Host(`shop{port}.example.com`)"))
                .with_tag(format!("{router}.tls.domains[0].main=example.com"))
                .with_meta("version", "1.2.3")
                .with_health(health, "é".repeat(2000))
        });
        let set = encode(instances).unwrap().service_set();
        assert_eq!(set.instances().len(), 500);
        assert!(
            set.instances()
                .iter()
                .all(|instance| set.health(instance) == health)
        );
    }
}

#[test]
fn the_output_of_a_check_does_not_depend_on_the_health_of_others() {
    let output_with_failures = |failures: u16| {
        let instances = (1..=300).map(|port| {
            let health = match port <= failures {
                true => Health::Critical,
                false => Health::Passing,
            };
            ServiceInstance::new(format!("shop{port}"), port)
                .with_id(format!("{port:03}-{}", noise(port, 2)))
                .with_tag(format!("rule={}", "x".repeat(300)))
                .with_health(health, "connection refused ".repeat(20))
        });
        let set = encode(instances).unwrap().service_set();
        set.instances()[0].checks[0].output.clone()
    };
    let alone = output_with_failures(1);
    assert_eq!(alone.len(), 128);
    for failures in [2, 30, 150, 300] {
        assert_eq!(output_with_failures(failures), alone, "{failures}");
    }
}

#[test]
fn limits_are_stated_in_the_error() {
    assert!(encode((1..=1024).map(web)).is_ok());
    for (result, limit) in [
        (encode((1..=1025).map(web)), "1024"),
        (encode([web(1).with_tag(noise(0, 8000))]), "65536"),
        (encode([web(1).with_tag("x".repeat(600_000))]), "524288"),
    ] {
        assert!(result.unwrap_err().to_string().contains(limit), "{limit}");
    }
}

#[test]
fn suspects_are_selected_only_if_nothing_else_is_available() {
    use crate::member::Availability::{self, Available, Fallback, Unavailable};
    assert_eq!(Availability::select([(Fallback, 1), (Available, 2)]), [2]);
    assert_eq!(Availability::select([(Fallback, 1), (Unavailable, 2)]), [1]);
}

proptest! {
    #[test]
    fn instances_and_tags_round_trip_through_metadata(
        key in "[a-z/:\\[\\]é]{1,100}",
        value in ".*",
        list in prop::collection::vec(".*", 0..4),
    ) {
        let tags = Tags::from([(key.clone(), value.clone())]);
        let instance = ServiceInstance { tags: list, meta: tags.clone(), ..web(1) };
        let set = ServiceSet::new(vec![instance.with_health(Health::Critical, "down")], Vec::new());
        let metadata = initial_metadata(&tags, &set).unwrap();
        prop_assert_eq!(metadata.service_set(), set);
        prop_assert_eq!(metadata.tag(&key), Some(value.as_str()));
        prop_assert_eq!(metadata.user_tags(), tags);
    }

    #[test]
    fn malformed_definitions_fall_back_to_the_plain_services(tail: Vec<u8>) {
        let mut metadata = encode([web(1), web(2)]).unwrap();
        metadata.services = encode([ServiceInstance::new("web", 1)]).unwrap().services;
        let bytes = miniz_oxide::deflate::compress_to_vec(&[vec![0xff], tail].concat(), 1);
        metadata.tags.insert(Attribute::Services.key().into(), BASE64.encode(bytes));
        prop_assert_eq!(metadata.service_set().instances, [ServiceInstance::new("web", 1)]);
        prop_assert_eq!(&*metadata.service_summary(), &metadata.services);
    }
}

#[test]
fn definitions_are_compressed_only_near_a_limit() {
    for (count, is_near) in [(40, false), (400, true)] {
        let instance = |port| {
            web(port)
                .with_tag(noise(port, 8))
                .with_health(Health::Critical, noise(port, 20))
        };
        let set = ServiceSet::new((1..=count).map(instance).collect(), Vec::new());
        let (mut metadata, mut compression) = (encode([]).unwrap(), Compression::default());
        metadata.set_services(&set, &mut compression).unwrap();
        metadata.check_service_limits(&mut compression).unwrap();
        assert_eq!(compression.is_empty(), !is_near);
        let output = metadata.service_set().instances[0].checks[0].output.len();
        assert_eq!(output < encoding::OUTPUT_BYTES_MAX, is_near);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn compression_keeps_within_its_bound(tags in prop::collection::vec(".{0,400}", 0..40)) {
        let set = ServiceSet::new(vec![ServiceInstance { tags, ..web(1) }], Vec::new());
        let text = encoding::definitions(&set);
        prop_assert!(Compression::default().of(&text).len() <= Compression::size_bound(&text));
    }
}

proptest! {
    #[test]
    fn setting_one_tag_equals_replacing_all(
        edits in prop::collection::vec(("[a:= ]{0,2}|_rumord\\.health", prop::option::of("[b=]{0,2}")), 0..20),
    ) {
        let mut metadata = encode([web(1)]).unwrap();
        for (key, value) in edits {
            let edited = metadata.with_tag(&key, value.as_deref());
            let mut tags = metadata.user_tags();
            tags.remove(&key);
            tags.extend(value.map(|value| (key, value)));
            prop_assert_eq!(edited, metadata.replace_tags(&tags).then(|| metadata.clone()));
        }
    }
}
