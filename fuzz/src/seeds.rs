//! The seed corpus: the inputs from which the fuzzer starts for each target.
//!
//! It consists of the *golden* messages, whose bytes pin the wire format in its tests, of the traffic
//! that a small in-memory cluster has *recorded*, and of sample requests and files.

use std::collections::BTreeMap;

use rumord::internals::daemon::keyring::key_text;
use rumord::internals::daemon::settings::default_file;
use rumord::internals::store::RingFile;
use rumord::internals::wire::{self, HEADER_BYTES};

use super::cluster::{Channel, SentFrame, recorded_traffic, tag};
use super::commands::{self, OPCODES, Opcode};
use super::credentials::{TLS_FILES, TOKEN_FILE};
use super::cursor::put_chunk;
use super::frames::KIND_OFFSET;
use super::keys::WITH_SECRET;
use super::machine::{JOIN, LATEST, LEAVE, OPERATIONS, OWN_NUMBER, announce_incompatible_member};
use super::script::{NON_MEMBER, RESTARTED, Step, put_frame};
use super::store::{PATCHED_FILE, WHOLE_FILE, WRITE_AHEAD_LOG, valid_database};
use super::streams::{AS_REPLIES, with_lengths};
use super::temp_dir::TempDir;

/// One message of every kind, as `kind hexadecimal-bytes` in a line.
const GOLDEN: &str = include_str!("../../src/wire/golden.txt");
/// Recorded messages kept per kind.
const RECORDED_PER_KIND: usize = 6;
/// Messages in one script.
const STEPS_PER_SCRIPT: usize = 24;

/// The first byte of a script whose node has joined a cluster.
const JOINED: u8 = 0;
/// The source operands of two members.
const MEMBER_2: u8 = 2;
const MEMBER_3: u8 = 3;
/// The number operand of every command. Each opcode gives it its own meaning.
const COMMAND_NUMBER: u8 = 2;

/// Encoded steps that let time pass. Their operand is in centiseconds.
const RUN_70_MS: [u8; 2] = [Step::Run as u8, 7];
const RUN_500_MS: [u8; 2] = [Step::Run as u8, 50];
const RUN_1_S: [u8; 2] = [Step::Run as u8, 100];
const RUN_LONGEST: [u8; 2] = [Step::Run as u8, u8::MAX];

// The DNS query types.
const A: u8 = 1;
const NS: u8 = 2;
const SOA: u8 = 6;
const AAAA: u8 = 28;
const SRV: u8 = 33;
const ANY: u8 = 255;

/// HTTP requests, each as its target, header lines, a blank line and its body.
const REQUESTS: &[&str] = &[
    "/v1/members?status=alive,suspect&tag=zone:a&tag=x&service=web&name=N1&index=7&wait=30s\n\
     host: localhost:7481\nif-none-match: W/\"7-0\"\n\n",
    "/v1/events?after=18446744073709551615&limit=1000&kind=user,member-up&name=deploy&wait=5m\n\
     host: [::1]:7481\naccept: text/event-stream\nlast-event-id: 7\n\n",
    "/v1/self/tags\nhost: 127.0.0.1:7481\norigin: http://127.0.0.1:7481\nif-match: \"1800000000-3\", \
     W/\"1-2\"\nidempotency-key: \"a\\\"b\\\\c\"\ncontent-type: application/json; charset=utf-8\n\n\
     {\"zone\":\"a\",\"\\u0041\":\"\\ud83d\\ude00\"}",
    "/v1/self/services/web\nhost: localhost\nif-none-match: *\nidempotency-key: k, \"k\"\n\n\
     {\"port\":8080,\"tags\":{\"a\":\"b\"}}",
    "/v1/events\nhost: localhost\nidempotency-key: 8e03978e-40d5-43e8-bc93-6894a57f9324\n\n\
     {\"name\":\"deploy\",\"payload_base64\":\"djE=\",\"delivery\":\"at-least-once\"}",
    "/v1/maintenance\nhost: evil.example\n\n{\"for\":\"5m\",\"reason\":\"deploy\"}",
    "/v1/join\nhost: localhost@evil.example\nif-match: *\n\n{\"addresses\":[\"n1:7480\"]}",
    "/v1/health/service/web?index=7&wait=525s&passing&tag=a&node-meta=zone:a&near=_agent&dc=x&stale\
     &filter=a%20in%20b&ns=default\nhost: localhost\n\n",
    "/v1/services?service=web&nearby=3\nhost: localhost\n\n",
    "/v1/members/n%31/explain?a=%zz&b=%00\nhost: 127.1\n\n[]",
];

/// Valid bodies for registrations, queries, locks and the Consul API.
pub const BODIES: &[&str] = &[
    r#"{"port":80,"tags":["a"],"weight":2,"checks":[{"tcp":"db.example:5432","interval":"5s"}]}"#,
    r#"{"name":"load","payload":[1],"nodes":["n1"],"tags":{"zone":"(a|b)+"},"timeout":"5s"}"#,
    r#"{"ID":"w-1","Name":"w","Address":"10.0.0.1","Port":80,"Tags":["a=b"],"Meta":{"k":"v"},
"Weights":{"Passing":3,"Warning":1},"Check":{"TTL":"1h2.5s","Status":"passing"},
"TaggedAddresses":{"lan_ipv4":{"Address":"10.0.0.1","Port":80}}}"#,
    r#"{"Name":"w","Checks":[{"HTTP":"https://w.example:8443/a?b#c","Interval":"1.5s",
"Method":"POST","Header":{"A":["b"]},"Body":"x","Timeout":500000000,"TLSSkipVerify":true}]}"#,
    r#"{"name":"c","service_id":"w-1","grpc":"[2001:db8::1]:50051/s","interval":"10s",
"deregister_critical_service_after":"90m","failures_before_critical":3}"#,
    #[cfg(feature = "locks")]
    r#"{"holder":"0123456789abcdef","ttl":"15s","value":"10.0.0.1:80"}"#,
    #[cfg(feature = "locks")]
    r#"{"holder":"0123456789abcdef","token":18446744073709551615}"#,
];

/// DNS names with slashes between their labels, each with a query type.
const NAMES: &[(&str, u8)] = &[
    ("web/service/rumord", A),
    ("web/service/rumord", AAAA),
    ("WEB/Service/Rumord", SRV),
    ("_web/_tcp/service/rumord", SRV),
    ("green/web/service/rumord", SRV),
    ("green/web/nearby/rumord", A),
    ("_web/_tcp/nearby/default/rumord", SRV),
    ("v1/2/web/service/rumord", A),
    ("_a/b/_x/y/service/rumord", SRV),
    ("n1/node/rumord", ANY),
    ("N3/b/node/rumord", AAAA),
    ("0a000004/addr/rumord", A),
    ("20010db8000000000000000000000005/addr/rumord", AAAA),
    ("rumord", SOA),
    ("rumord", NS),
    ("ns/rumord", A),
    ("a.b/service/rumord", A),
    ("\u{fc}/db/service/rumord", A),
    ("example/org", A),
];

/// Configuration files in TOML, JSON and HCL.
const SETTINGS: &[&str] = &[
    "name = \"n1\"\nbind = \"[::]:7480\"\njoin = [\"_gossip._udp.example\", \"10.0.0.1\"]\n",
    "profile = \"wan\"\nprobe_period = \"1s\"\nphi_dead = 1e1\nhttp = \"off\"\n",
    "tags = [\"zone=a\"]\nservices = [\"web:8080\"]\nleave_timeout = \"10m\"\n",
    "log_level = \"info,[span{field=....................................................}]=warn\"\n",
    "datagram_bytes_max = 0x578\nhttp_writes = true\n",
    "[[webhook]]\nurl = \"http://127.0.0.1:9/x\"\nkinds = [\"user\"]\n",
    "[[handler]]\ncommand = [\"/bin/true\", \"a\"]\n",
    r#"{"service": [{"name": "web", "port": 80, "check": {"ttl": "1s"}}]}"#,
    "service {\n name = \"web\" # a\n tags = [\"${a}\"]\n check = { ttl = \"1s\", notes = <<E\nb\nE\n}\n}",
];

/// The golden messages, as whole frames.
pub fn golden() -> Vec<Vec<u8>> {
    let bytes = |hex: &str| -> Option<Vec<u8>> {
        let digits = hex.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        digits.map(byte).collect()
    };
    let frame = |line: &str| bytes(line.split_once(' ')?.1);
    let frames = GOLDEN.lines().map(frame).collect::<Option<_>>();
    frames.expect("every line is a kind and hexadecimal bytes")
}

/// A few recorded frames of each kind.
pub fn recorded() -> Vec<Vec<u8>> {
    let mut kinds = BTreeMap::<u8, Vec<Vec<u8>>>::new();
    for SentFrame { frame, .. } in recorded_traffic() {
        let frames = kinds.entry(frame[KIND_OFFSET]).or_default();
        // Prefer late frames, which carry more content.
        if frames.len() == RECORDED_PER_KIND {
            frames.remove(0);
        }
        frames.push(frame);
    }
    kinds.into_values().flatten().collect()
}

/// Golden and recorded frames.
pub fn frames() -> Vec<Vec<u8>> {
    let mut frames = golden();
    frames.extend(recorded());
    frames
}

/// For the target `body`: the kind, and the body.
pub fn bodies() -> Vec<Vec<u8>> {
    let body = |frame: Vec<u8>| frame[KIND_OFFSET..].to_vec();
    frames().into_iter().map(body).collect()
}

/// For the target `stream`: every frame alone, as a request and as a reply, and all together.
pub fn streams() -> Vec<Vec<u8>> {
    let frames = frames();
    let stream = |choice: u8, frames: &[Vec<u8>]| {
        let sent = with_lengths(frames.iter().map(Vec::as_slice));
        [&[choice], &sent[..]].concat()
    };
    let alone = frames.iter().flat_map(|frame| {
        let one = std::slice::from_ref(frame);
        [stream(MEMBER_2, one), stream(AS_REPLIES | MEMBER_2, one)]
    });
    let all = [
        stream(MEMBER_3, &frames),
        stream(AS_REPLIES | MEMBER_3, &frames),
    ];
    alone.chain(all).collect()
}

/// A script that delivers the golden frames to a node with saved peers. One of those frames
/// announces the return of such a peer.
fn after_restored_view() -> Vec<u8> {
    let mut script = vec![JOINED | RESTARTED, COMMAND_NUMBER];

    // The announcement is among the last frames, and earlier ones may start a join that would suppress it.
    for frame in golden().iter().rev() {
        put_frame(&mut script, Step::Datagram, NON_MEMBER, frame);
    }
    script.extend(RUN_LONGEST);
    script
}

/// A script in which a member is admitted, and then proves incompatible.
fn incompatible_member() -> Vec<u8> {
    let mut script = vec![JOINED];
    for message in announce_incompatible_member() {
        put_frame(
            &mut script,
            Step::Datagram,
            MEMBER_2,
            &wire::encode(tag(), &message),
        );
    }
    script.extend(RUN_LONGEST);
    script
}

/// For the target `core`: the traffic that its node received in the recording, every frame in every
/// way, and every command.
pub fn scripts() -> Vec<Vec<u8>> {
    let traffic = recorded_traffic();
    let received = Vec::from_iter(traffic.iter().filter(|sent| sent.to == OWN_NUMBER));
    let mut scripts: Vec<_> = received.chunks(STEPS_PER_SCRIPT).map(replay).collect();

    scripts.extend(frames().iter().map(|frame| deliver_in_every_way(frame)));
    scripts.push(operations());
    scripts.push(after_restored_view());
    scripts.push(incompatible_member());
    scripts.extend(OPCODES.map(single_command));
    scripts
}

/// A script that delivers `frame` as a datagram, a request, a reply and the gossip of an ack.
fn deliver_in_every_way(frame: &[u8]) -> Vec<u8> {
    let mut script = vec![JOINED];
    put_frame(&mut script, Step::Datagram, MEMBER_2, frame);
    put_frame(&mut script, Step::Datagram, NON_MEMBER, frame);
    script.extend(RUN_1_S);
    put_frame(&mut script, Step::Request, MEMBER_3, frame);

    // The join opens a stream for the reply.
    put_operation(&mut script, JOIN, b"");
    put_frame(&mut script, Step::Reply, LATEST, frame);

    // This step reads no message kind, because the body is always an ack's gossip.
    script.extend([Step::AnswerPing as u8, LATEST]);
    put_chunk(&mut script, &frame[HEADER_BYTES..]);

    script.push(Step::Store as u8);
    script.extend(RUN_LONGEST);
    script
}

/// A script that runs one command after a second.
fn single_command(opcode: Opcode) -> Vec<u8> {
    let mut script = vec![JOINED];
    script.extend(RUN_1_S);
    script.push(Step::Command as u8);
    script.extend(commands::encode(opcode, COMMAND_NUMBER, b"error"));
    script
}

/// Appends a [`Step::Operate`].
fn put_operation(script: &mut Vec<u8>, choice: u8, argument: &[u8]) {
    script.extend([Step::Operate as u8, choice]);
    put_chunk(script, argument);
}

/// A script that delivers recorded frames, 70 ms apart.
fn replay(recorded: &[&SentFrame]) -> Vec<u8> {
    let mut script = vec![JOINED];
    for sent in recorded {
        let [_, from] = sent.from.to_be_bytes();
        match sent.channel {
            Channel::Datagram => put_frame(&mut script, Step::Datagram, from, &sent.frame),
            Channel::Request => put_frame(&mut script, Step::Request, from, &sent.frame),
            Channel::Reply => put_frame(&mut script, Step::Reply, LATEST, &sent.frame),
        }
        script.extend(RUN_70_MS);
    }
    script
}

/// A script with every operator command.
fn operations() -> Vec<u8> {
    let mut script = vec![JOINED];
    // The choices repeat, and each repetition gives the commands other arguments.
    let repetitions = 6;
    for choice in 0..repetitions * OPERATIONS {
        // The leave comes last, because it disables the other commands.
        if choice % OPERATIONS != LEAVE {
            put_operation(&mut script, choice, b"n3");
            script.extend(RUN_500_MS);
        }
    }

    script.push(Step::Publish as u8);
    put_chunk(&mut script, b"payload");

    let suspended_seconds: u16 = 3600;
    script.push(Step::Suspend as u8);
    script.extend(suspended_seconds.to_be_bytes());
    script.extend(RUN_LONGEST);

    put_operation(&mut script, LEAVE, b"");
    script.extend(RUN_LONGEST);
    script
}

/// For the target `http`.
pub fn requests() -> Vec<Vec<u8>> {
    let bodies = BODIES
        .iter()
        .map(|body| format!("/\n\n{body}").into_bytes());
    REQUESTS
        .iter()
        .map(|text| text.as_bytes().to_vec())
        .chain(bodies)
        .collect()
}

/// For the target `names`: names of every kind, plain and with EDNS, and a recursor's responses.
pub fn names() -> Vec<Vec<u8>> {
    let plain = NAMES.iter().map(|name| dns_query(name, &[]));
    let with_edns = NAMES.iter().map(|name| dns_query(name, &edns(0, 1232)));
    let with_largest_size = NAMES.iter().map(|name| dns_query(name, &edns(0, 65_535)));
    let with_unknown_version = dns_query(&NAMES[0], &edns(1, 512));

    let queries = plain
        .chain(with_edns)
        .chain(with_largest_size)
        .chain([with_unknown_version]);
    queries.chain([1, 40].map(dns_response)).collect()
}

/// A query for an entry like those of [`NAMES`]. `edns` is an OPT record, or empty.
fn dns_query((name, query_type): &(&str, u8), edns: &[u8]) -> Vec<u8> {
    // The header has an id, the RD flag and one question.
    let additional_count = u8::from(!edns.is_empty());
    let mut bytes = vec![7, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, additional_count];

    for label in name.split('/') {
        bytes.push(u8::try_from(label.len()).expect("a short label"));
        bytes.extend(label.as_bytes());
    }
    // The root label, the type and the class IN.
    bytes.extend([0, 0, *query_type, 0, 1]);
    bytes.extend(edns);
    bytes
}

/// An OPT record with the DO flag.
fn edns(version: u8, payload_size: u16) -> [u8; 11] {
    let [high, low] = payload_size.to_be_bytes();
    // The root name, type 41, the size, no extended code, the version, the flags and no data.
    [0, 0, 41, high, low, 0, version, 0x80, 0, 0, 0]
}

/// A recursor's response: a CNAME to `a.`, and that many A records for it.
fn dns_response(addresses: u8) -> Vec<u8> {
    // Set the QR flag and the number of answers.
    let mut bytes = dns_query(&("db/example", A), &[]);
    bytes[2] = 0x81;
    bytes[7] = 1 + addresses;

    // Each record has a name, a type, the class IN, a TTL of 9 s, a length and its data. The CNAME's
    // name points to the question's, at offset 12.
    bytes.extend([0xc0, 12, 0, 5, 0, 1, 0, 0, 0, 9, 0, 3, 1, b'a', 0]);
    for host in 0..addresses {
        bytes.extend([1, b'a', 0, 0, 1, 0, 1, 0, 0, 0, 9, 0, 4, 192, 0, 2, host]);
    }
    bytes
}

/// For the target `settings`: the default file, also with every setting uncommented, and samples.
pub fn settings() -> Vec<Vec<u8>> {
    let default = default_file();
    let all_set: Vec<_> = default.lines().map(uncommented).collect();
    let samples = SETTINGS.iter().map(|text| (*text).to_owned());
    let texts = [default.clone(), all_set.join("\n")]
        .into_iter()
        .chain(samples);
    texts.map(String::into_bytes).collect()
}

/// Turns `# key = value` into `key = value`, and leaves other lines alone.
fn uncommented(line: &str) -> &str {
    match line.trim_start_matches(['#', ' ']) {
        setting if setting.contains(" = ") => setting,
        _ => line,
    }
}

/// For the target `store`: a valid database, damaged ones and other files.
pub fn stores() -> Vec<Vec<u8>> {
    let patched = |offset: [u8; 3], chunk: &[u8]| {
        let mut bytes = [&[PATCHED_FILE], &offset[..]].concat();
        put_chunk(&mut bytes, chunk);
        bytes
    };
    vec![
        // No patch, so the database is valid.
        vec![PATCHED_FILE],
        // The header: page size, file format, schema version, application.
        patched([0, 0, 16], &[0x02, 0x00]),
        patched([0, 0, 18], &[9, 9]),
        patched([0, 0, 60], &[0, 0, 0, 1]),
        patched([0, 0, 68], &[0, 0, 0, 0]),
        // The first page: the schema.
        patched([0, 0, 100], &[0x0d, 0xff, 0xff, 0xff, 0xff]),
        patched([0, 0x10, 0], &[0x0a, 0, 0, 0, 200]),
        // A truncated database.
        [&[WHOLE_FILE], &valid_database()[..200]].concat(),
        // A write-ahead log with only its magic number and version.
        [
            &[WRITE_AHEAD_LOG],
            b"\x37\x7f\x06\x82\x00\x2d\xe2\x18".as_slice(),
            &[0; 40],
        ]
        .concat(),
        [&[WHOLE_FILE], b"not a database at all".as_slice()].concat(),
    ]
}

/// For the target `keys`: key files and keyrings.
pub fn keys() -> Vec<Vec<u8>> {
    let key = |byte: u8| key_text(&super::cluster::key(byte)).to_string();
    let one = key(1);
    let two = key(2);

    let temp = TempDir::new();
    let file = RingFile::of(&temp.0);
    let ring = file.write(&super::cluster::ring());
    let ring = ring.and_then(|()| std::fs::read_to_string(file.path()));
    let ring = ring.expect("access a temporary file");

    // Each pair is a key file and a stored keyring.
    let files = [
        (one.clone(), String::new()),
        (format!("# two\n{one}\n\n {two} \n"), String::new()),
        (format!("{one}\n{one}\n"), ring.clone()),
        (format!("{}\n", &one[1..]), ring.replace("false", "true")),
        (String::new(), ring),
        (two, "{}".into()),
    ];
    let seed = |(file, ring): (String, String)| {
        let mut bytes = vec![WITH_SECRET];
        put_chunk(&mut bytes, file.as_bytes());
        bytes.extend(ring.into_bytes());
        bytes
    };
    files.into_iter().map(seed).collect()
}

/// For the target `credentials`: token files and truncated certificates.
pub fn credentials() -> Vec<Vec<u8>> {
    let tokens = [
        "",
        "# who may\n\nalice:aaaaaaaaaaaaaaaa-1\r\n  bob:b:b==\nalice:aaaa-2",
        "alice:same\nbob:same",
        "alice\n:token\nb c:token",
    ];
    let tokens = tokens.map(|text| [&[TOKEN_FILE], text.as_bytes()].concat());

    let pem = |label: &str, body: &str| {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n").into_bytes()
    };
    let certificate = pem("CERTIFICATE", "MIIBAjCBqaADAgECAgEBMAoGCCqGSM49BAMCMAA=");
    let key = pem(
        "PRIVATE KEY",
        "MC4CAQAwBQYDK2VwBCIEIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhsc",
    );

    let mut tls = vec![TLS_FILES];
    put_chunk(&mut tls, &certificate);
    put_chunk(&mut tls, &key);
    // The certificate also serves as the clients' CA.
    tls.extend(&certificate);

    let empty_tls_files = vec![TLS_FILES];
    tokens.into_iter().chain([tls, empty_tls_files]).collect()
}

/// All targets with their seeds.
pub fn all() -> Vec<(&'static str, Vec<Vec<u8>>)> {
    vec![
        ("frame", frames()),
        ("body", bodies()),
        ("stream", streams()),
        ("core", scripts()),
        ("peers", super::peers::seeds()),
        ("patches", super::patches::seeds()),
        ("services", super::services::seeds()),
        #[cfg(feature = "locks")]
        ("locks", super::locks::seeds()),
        ("http", requests()),
        ("names", names()),
        ("settings", settings()),
        ("store", stores()),
        ("keys", keys()),
        ("credentials", credentials()),
    ]
}
