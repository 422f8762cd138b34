//! Fuzzes the attributes that carry a member's service instances and their health.
//!
//! One attribute holds the *definitions* of the instances, compressed and in base64 on the wire. The
//! other holds the *states* of their checks.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use miniz_oxide::{deflate, inflate};
use rumord::internals::member::{
    Attribute, CHECKS_MAX, Check, Health, INSTANCES_MAX, Metadata, MetadataError, ServiceChange,
    ServiceError, ServiceInstance, ServiceSet, Tags,
};
use rumord::internals::wire::{self, Carrier, Message};
use rumord::protocol::{Effects, Input, Transmit};

use super::cluster::{Bootstrap, START, address, node, tag};
use super::commands::instance;
use super::cursor::{Cursor, put_chunk};

/// The mode in which the input has the plain definitions.
const UNCOMPRESSED: u8 = 0;
/// The mode in which the input has the compressed definitions, without base64.
const COMPRESSED: u8 = 1;
/// The number of modes. In the last one, the input has the attribute's text.
const MODES: u8 = 3;
/// The deflate level that only wraps its input.
const NO_COMPRESSION: u8 = 0;

/// Checks that whatever decodes is valid, and survives being registered and decoded again.
pub fn run(bytes: &[u8]) {
    let set = decode(bytes);
    assert!(set.instances().len() <= INSTANCES_MAX);
    let checks: usize = set
        .instances()
        .iter()
        .map(|instance| instance.checks.len())
        .sum();
    assert!(checks + set.node_checks().len() <= CHECKS_MAX + INSTANCES_MAX);
    for instance in set.instances() {
        assert_eq!(instance.validate(), Ok(()));
        assert_eq!(set.instance(&instance.id), Some(instance));
    }

    let changes = registrations(&set);
    match register(&changes) {
        Ok(metadata) => assert_eq!(registrations(&metadata.service_set()), changes),
        // A set that decodes may still exceed the limits for registering, which is no failure.
        Err(
            ServiceError::Metadata(MetadataError::TooLarge(_) | MetadataError::TooMany(_))
            | ServiceError::Limit { .. },
        ) => {}
        Err(error) => panic!("decoded services were refused: {error}"),
    }
}

/// Decodes the services of a member whose attributes come from the input: a mode byte, a chunk with
/// the health states, and the definitions. The mode selects whether the definitions are given
/// uncompressed, compressed, or as the attribute's text.
pub fn decode(bytes: &[u8]) -> ServiceSet {
    let mut input = Cursor::new(bytes);
    let mode = input.byte();
    let states = input.chunk();
    let definitions = input.rest();

    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let definitions = match mode % MODES {
        UNCOMPRESSED => BASE64.encode(deflate::compress_to_vec(definitions, NO_COMPRESSION)),
        COMPRESSED => BASE64.encode(definitions),
        _ => text(definitions),
    };

    let mut metadata = register(&[]).expect("an empty change is valid");
    metadata.tags = Tags::from([
        (Attribute::Services.key().into(), definitions),
        (Attribute::Health.key().into(), text(states)),
    ])
    .into();
    metadata.service_set()
}

/// The changes that create `set`, without check outputs, which the encoding may shorten.
fn registrations(set: &ServiceSet) -> Vec<ServiceChange> {
    let without_outputs = |checks: &[Check]| {
        let mut checks = checks.to_vec();
        checks.iter_mut().for_each(|check| check.output.clear());
        checks
    };
    let put = |instance: &ServiceInstance| {
        let mut instance = instance.clone();
        instance.checks = without_outputs(&instance.checks);
        ServiceChange::Put(instance)
    };
    let node_checks = ServiceChange::NodeChecks(without_outputs(set.node_checks()));
    set.instances()
        .iter()
        .map(put)
        .chain([node_checks])
        .collect()
}

/// The metadata of a new node after `changes`.
fn register(changes: &[ServiceChange]) -> Result<Metadata, ServiceError> {
    let mut node = node(1, Bootstrap::Alone, Tags::new());
    node.change_services(START, changes, &mut Effects::new())?;
    Ok(Metadata::clone(
        node.own_metadata().expect("a new node has metadata"),
    ))
}

/// The definitions as a node with `metadata` sends them in its join request.
fn definitions_on_the_wire(metadata: &Metadata) -> String {
    let mut node = node(1, Bootstrap::Join, Tags::from(&metadata.tags));
    let mut effects = Effects::new();
    let addresses = &[address(2)];
    node.handle_command(START, Input::Join { addresses }.into(), &mut effects);

    if let [Transmit::Open { frames, .. }] = &effects.outbox.transmits[..]
        && let Ok(Message::Join(join)) = wire::decode(tag(), &frames[0], Carrier::Stream)
        && let Some(sent) = &join.record.record.metadata
    {
        return sent.tags[Attribute::Services.key()].clone();
    }
    panic!("the node sent no join request");
}

/// Valid attributes in every mode.
pub fn seeds() -> Vec<Vec<u8>> {
    let failing = instance(2).with_health(Health::Critical, "délai dépassé");
    let changes = [
        ServiceChange::Put(instance(1).with_address("db.example").with_weight(5)),
        ServiceChange::NodeChecks(failing.checks.clone()),
        ServiceChange::Put(failing.with_address("2001:db8::1")),
    ];

    let mut seeds = Vec::new();
    for count in 1..=changes.len() {
        let metadata = register(&changes[..count]).expect("the seeds are valid");
        let [text, states] = [Attribute::Services, Attribute::Health]
            .map(|attribute| metadata.attribute(attribute).expect("the attribute is set"));
        let compressed = BASE64
            .decode(definitions_on_the_wire(&metadata))
            .expect("decode base64");
        let plain = inflate::decompress_to_vec(&compressed).expect("decompress");

        for (mode, definitions) in (0..).zip([plain, compressed, text.into()]) {
            let mut seed = vec![mode];
            put_chunk(&mut seed, states.as_bytes());
            seeds.push([seed, definitions].concat());
        }
    }
    seeds
}
