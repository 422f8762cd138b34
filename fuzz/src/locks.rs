//! Fuzzes the messages between agents and lock voters.

/// Valid requests. The first two are competing claims to one lock.
const REQUESTS: [&str; 20] = [
    r#"{"Write":{"Acquire":{"name":"a","holder":"h","ttl_ms":5000,"value":"v","member":"n1"}}}"#,
    r#"{"Write":{"Acquire":{"name":"a","holder":"i","ttl_ms":5000,"value":"","member":"n2"}}}"#,
    r#"{"Write":{"Renew":{"name":"a","holder":"h","token":2}}}"#,
    r#"{"Write":{"Release":{"name":"a","holder":"h","token":2}}}"#,
    r#"{"Write":{"Expire":{"name":"a","revision":2}}}"#,
    r#"{"Write":{"Open":{"base":0}}}"#,
    r#""Status""#,
    r#""Initialize""#,
    r#""List""#,
    r#""Pinned""#,
    r#""Status","via":2"#,
    r#"{"SetVoters":{"1":"n1","2":"n2","3":"n3"}}"#,
    r#"{"Read":{"name":"a","token":0,"wait":{"secs":1,"nanos":0},"waiter":"i"}}"#,
    r#"{"Bind":{"founders":{"1":"n1","2":"n2"},"replaces":5,"token_floor":9}}"#,
    r#"{"Replace":{"old":"n1","new":4,"name":"n4"}}"#,
    r#"{"Read":{"name":"a","token":2,"wait":{"secs":18446744073709551615,"nanos":999999999}}}"#,
    r#"{"Raft":{"Vote":{"vote":{"term":2,"candidate":1,"elected":false},"last":[1,1,7]}}}"#,
    concat!(
        r#"{"Raft":{"Append":{"vote":{"term":2,"candidate":1,"elected":true},"entries":["#,
        r#"{"id":[2,1,8],"payload":{"Commands":[{"Expire":{"name":"a","revision":2}}]}}]}}}"#,
    ),
    concat!(
        r#"{"Raft":{"Append":{"vote":{"term":2,"candidate":1,"elected":true},"entries":["#,
        r#"{"id":[2,1,8],"payload":{"Membership":{"voters":[[1,2],[]],"names":{"1":"n1"}}}}]}}}"#,
    ),
    concat!(
        r#"{"Raft":{"Snapshot":{"vote":{"term":2,"candidate":1,"elected":true},"offset":0,"#,
        r#""header":{"id":"s","last":[2,1,8],"membership":{"voters":[[1]],"names":{}}},"#,
        r#""chunk":[123,125],"done":true}}}"#,
    ),
];
/// Valid replies.
const REPLIES: [&str; 6] = [
    r#"[{"Ok":{"Written":"Lost"}},true]"#,
    r#"[{"Ok":{"Raft":{"AppendedUpTo":[2,1,8]}}},true]"#,
    r#"[{"Ok":"Turn"},true]"#,
    r#"[{"Ok":{"Queued":null}},true]"#,
    r#"[{"Ok":{"Pinned":7}},true]"#,
    r#"[{"Err":{"Refused":"reason"}},false]"#,
];

/// Reads one message per line.
pub fn run(bytes: &[u8]) {
    rumord::internals::daemon::check_lock_messages(bytes);
}

/// Each request between two competing claims, with low and with nearly exhausted tokens.
pub fn seeds() -> Vec<Vec<u8>> {
    let envelope = |request: &str| format!(r#"{{"group":7,"to":1,"request":{request}}}"#);
    let mut seeds = vec![REPLIES.join("\n").into_bytes()];
    let [first_claim, second_claim, ..] = REQUESTS;
    // A group's fencing tokens count up from the base with which it is opened.
    for base in [1, u64::MAX - 2] {
        let open = format!(r#"{{"Write":{{"Open":{{"base":{base}}}}}}}"#);
        for request in REQUESTS {
            let lines = [open.as_str(), first_claim, request, second_claim].map(envelope);
            seeds.push(lines.join("\n").into_bytes());
        }
    }
    seeds
}
