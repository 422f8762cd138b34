//! Parses definitions as different clients spell them.

use serde_json::json;

use super::*;

fn parse(mut definition: Value) -> Result<Definition, String> {
    definition["name"] = "web".into();
    service(
        Fields::parse(definition.to_string().as_bytes())?,
        Source::Api,
    )
}

#[test]
fn zero_values_count_as_absent() {
    let parsed = parse(json!({
        "ID": "", "Address": "", "Tags": null, "Kind": "", "Connect": {}, "Namespace": "default",
        "Check": {"TTL": "", "Interval": 0}, "Checks": [{}],
    }));
    assert_eq!(parsed, Ok(ServiceInstance::new("web", 0).into()));
}

#[test]
fn the_fields_of_unsupported_features_are_refused_unless_empty() {
    let check = json!({"TTL": "1m", "ProxyHTTP": "", "ProxyGRPC": ""});
    for ports in [json!(null), json!([])] {
        let parsed = parse(json!({"Ports": ports, "Check": check}));
        assert!(parsed.is_ok(), "{parsed:?}");
    }

    for definition in [
        json!({"ports": [{"name": "http", "port": 80, "default": true}]}),
        json!({"Check": {"TTL": "1m", "ProxyHTTP": "http://localhost"}}),
    ] {
        let error = parse(definition).unwrap_err();
        assert!(error.contains("does not support this field"), "{error}");
    }
}

#[test]
fn field_names_are_lenient_but_map_keys_are_kept() {
    let Definition { instance, checks } = parse(json!({
        "enable_tag_override": true, "META": {"Git_Ref": ""},
        "check": {
            "http": "https://localhost", "header": {"X_Y": ["z"]}, "tls_skip_verify": true,
            "interval": "100ms", "deregister_critical_service_after": "1s",
        },
    }))
    .expect("valid");
    assert!(instance.enable_tag_override && instance.meta.contains_key("Git_Ref"));
    let spec = &checks[0].spec;
    assert!(spec.tls_skip_verify && spec.headers.contains_key("X_Y"));
    assert_eq!(spec.interval.as_deref(), Some("1s"));
    assert_eq!(checks[0].deregister_after, Some(DEREGISTER_MIN));
}

#[test]
fn objects_and_lists_of_objects_are_interchangeable() {
    let check = |header| json!({"http": "http://localhost", "interval": "1s", "header": header});
    let expected = parse(json!({
        "meta": {"a": "1", "b": "2"}, "weights": {"passing": 3}, "checks": [check(json!({"x": ["y"]}))],
        "tagged_addresses": {"lan": {}},
    }));
    assert!(expected.is_ok(), "{expected:?}");
    let check = check(json!([{"x": ["y"]}]));
    for (key, checks) in [("check", json!([check])), ("checks", check)] {
        let listed = json!({
            "meta": [{"a": "1"}, {"b": "2"}], "weights": [{"passing": 3}], "connect": [{}],
            "tagged_addresses": [{"lan": [{}]}], key: checks,
        });
        assert_eq!(parse(listed), expected, "{key}");
    }
}

#[test]
fn whole_numbers_may_be_floats() {
    let integers =
        json!({"port": 8080, "weights": {"passing": 2}, "check": {"ttl": 2_000_000_000}});
    let floats = json!({"port": 8080.0, "weights": {"passing": 2.0}, "check": {"ttl": 2e9}});
    assert_eq!(parse(floats), Ok(parse(integers).unwrap()));

    for port in [8080.5, 70_000.0, -1.0, 1e300] {
        let error = parse(json!({"port": port})).unwrap_err();
        assert!(error.starts_with("Port: "), "{error}");
    }
}

#[test]
fn durations_have_go_syntax() {
    for (ttl, expected) in [
        (json!("150.0s"), "2m 30s"),
        (json!("1h30m0s"), "1h 30m"),
        (json!("1500µs"), "1ms 500us"),
        (json!(2_000_000_000), "2s"),
    ] {
        let Definition { checks, .. } = parse(json!({"Check": {"TTL": ttl}})).expect(expected);
        assert_eq!(checks[0].spec.ttl.as_deref(), Some(expected));
    }
}

#[test]
fn errors_start_with_the_path_of_the_field() {
    for (path, definition) in [
        ("Port", json!({"port": 70_000})),
        ("prot", json!({"prot": 80})),
        ("Weights.Passing", json!({"weights": {"passing": 0}})),
        ("Meta", json!({"meta": {"consul-x": ""}})),
        ("Connect", json!({"connect": {"sidecar_service": {}}})),
        (
            "TaggedAddresses.wan.Port",
            json!({"tagged_addresses": {"wan": {"port": -1}}}),
        ),
        ("Check.Interval", json!({"check": {"tcp": "localhost:1"}})),
        ("Check.htp", json!({"check": {"htp": "http://localhost"}})),
        (
            "Check.Args",
            json!({"check": {"args": ["true"], "interval": "1s"}}),
        ),
        (
            "Checks[1].TTL",
            json!({"checks": [{"ttl": "1s"}, {"ttl": "5"}]}),
        ),
    ] {
        let error = parse(definition).expect_err(path);
        assert!(error.starts_with(&format!("{path}: ")), "{error}");
    }
}
