//! Markup in member data is displayed as text.

use serde_json::json;

use crate::browser::Browser;
use crate::mock::{AT, MockApi, instance, member, problem};

const MARKUP: &str =
    "<img src=/stolen onerror=\"window.obeyed=1\"><script>window.obeyed=1</script>";

/// Puts markup in every field that a peer controls.
fn hostile() -> MockApi {
    let mut says = member("n2", "suspect");
    says["name"] = MARKUP.into();
    says["address"] = MARKUP.into();
    says["tags"] = json!({ MARKUP: MARKUP, "turned": "\u{202e}gnp.exe" });
    says["services"] = json!([{"name": MARKUP, "port": 80, "tags": {}}]);
    says["maintenance"] = json!({"until": AT, "reason": MARKUP});
    says["attributes"] = json!({"_rumord.voter": "1"});
    let mock = MockApi::serve(vec![member("n1", "alive"), says]);
    mock.change(|answers| {
        answers.node["cluster"] = MARKUP.into();
        answers.node["name"] = MARKUP.into();
        answers.node["sealing"]["primary"] = MARKUP.into();
        answers.node["sealing"]["mode"] = MARKUP.into();
        answers.node["unreached_pairs"] = json!({"datagram": 1, "stream": 0});
        answers.pairs = vec![json!({
            "observer": MARKUP, "subject": "n1", "datagram": MARKUP, "stream": MARKUP,
            "heard": true, "since": AT, "cause": MARKUP, "detail": MARKUP,
        })];
        let laggard = json!({"name": MARKUP, "heard_ms_ago": null});
        answers.node["agreement"]["laggard_ages"] = json!([laggard]);
        let mut failing = instance(MARKUP, MARKUP, "critical");
        failing["tags"] = json!([MARKUP]);
        failing["address"] = MARKUP.into();
        failing["reason"] = format!("{MARKUP}\u{202e}").into();
        answers.instances = vec![failing];
        answers.group = json!({"state": "ready", "problem": MARKUP, "locks": 1, "voters": [
            {"name": MARKUP, "id": MARKUP, "role": MARKUP, "problem": MARKUP},
        ]});
        answers.locks = vec![json!({
            "name": MARKUP, "member": MARKUP, "value": MARKUP, "token": 1, "ttl_ms": 5000,
        })];
        answers.calls = vec![json!({
            "id": 1, "target": MARKUP, "state": "parked", "attempts": 3, "error": MARKUP,
        })];
        let detail = format!("{MARKUP}\u{202e}");
        let kinds = [MARKUP, "service-down", "member-dead", "events-stalled"];
        answers.problems = kinds
            .map(|kind| problem(kind, MARKUP, MARKUP, &detail))
            .into();
        let explanation = &mut answers.explanation;
        for field in ["address", "status", "summary", "rule", "told_by"] {
            explanation[field] = MARKUP.into();
        }
        explanation["probes"] = json!([{
            "kind": MARKUP, "observer": MARKUP, "asked_by": MARKUP, "sent": AT, "outcome": MARKUP,
            "rtt_ms": null,
        }]);
        explanation["accusers"] =
            json!([{"by": MARKUP, "status": MARKUP, "incarnation": 0, "time": AT}]);
        explanation["refutations"] = json!([{
            "how": MARKUP, "by": MARKUP, "lifted": MARKUP, "incarnation": 0, "time": AT,
        }]);
        answers.events = vec![
            json!({"id": 1, "time": AT, "kind": "member-dead", "member": MARKUP, "to": "dead",
                "evidence": {"phi": 9.9, "rule": MARKUP, "witnesses": 2, "silence_ms": 6100}}),
            json!({"id": 2, "time": AT, "kind": "user", "uid": MARKUP, "name": MARKUP,
                "payload": MARKUP, "origin": MARKUP}),
            json!({"id": 3, "time": AT, "kind": "newer-kind", "member": MARKUP, "to": MARKUP}),
            json!({"id": 4, "time": AT, "kind": "service-health", "member": MARKUP,
                "service": MARKUP, "instance": MARKUP, "health": MARKUP, "reason": MARKUP}),
        ];
    });
    mock
}

#[test]
#[ignore = "needs chromium"]
fn member_data_is_never_parsed_as_markup() {
    let mock = hostile();
    let browser = Browser::open_at(&mock.address, "#/members");
    browser.wait_for("document.querySelectorAll('#table tr[data-name]').length === 2");
    browser.eval("document.querySelector('#table tr[data-status=suspect]').click()");
    browser.wait_for("document.querySelectorAll('#panel-sections section').length >= 3");
    let assert_shown = |places: &str| {
        for place in places.split(", ") {
            let all = format!("[...document.querySelectorAll('{place}')]");
            browser.wait_for(&format!(
                "{all}.some((it) => it.textContent.includes('<img src=/stolen'))"
            ));
        }
    };
    assert_shown(
        "#cluster, #notice, #panel-title, #panel-status, #panel-summary, #panel-sections, \
         #panel-raw pre, #table .name b, #table .address, #table .tags, #table .services, \
         #table .maintenance",
    );
    for (view, places) in [
        ("#/events", "#tail, #deliveries b, #deliveries .reason"),
        (
            "#/locks",
            "#locks-problem, #voters a, #voters .reason, #holders b, #holders .reason",
        ),
        (
            "#/services",
            "#service-list, #instances b, #instances .chip, #instances .reason",
        ),
        (
            format!("#/services/{MARKUP}?q={MARKUP}").as_str(),
            "#instances-title",
        ),
        (
            "#/overview",
            "#facts, #remarks, #latest, #summary, #problems b, #problems .quiet",
        ),
    ] {
        browser.visit(view);
        assert_shown(places);
    }
    let internal = "[...document.querySelectorAll('main a')]
        .every((link) => link.getAttribute('href').startsWith('#/'))";
    assert_eq!(browser.eval(internal), true, "a link leaves the page");
    // Bidirectional overrides are escaped.
    let tags =
        browser.text("document.querySelector('#table tr[data-status=suspect] .tags').textContent");
    assert!(tags.contains("turned=\\u{202e}gnp.exe"), "{tags}");
    browser.wait_for_text("#problems", "</script>\\u{202e}");
    let raw = "document.querySelector('main').textContent.includes('\\u202e')";
    assert_eq!(browser.eval(raw), false);
    let images = browser.eval("document.images.length");
    assert_eq!(images, 1, "an element was injected");
    let scripts = browser.eval("document.scripts.length");
    assert_eq!(scripts, 2, "an element was injected");
    assert_eq!(browser.eval("typeof window.obeyed"), "undefined");
    browser.assert_clean(false);
}

/// The policy is a second line of defence against injection.
#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_content_policy_blocks_markup_from_strings() {
    let mock = MockApi::serve(vec![member("n1", "alive")]);
    let browser = Browser::open_at(&mock.address, "#/members");
    browser.wait_for("document.querySelectorAll('#table tr[data-name]').length === 1");
    for attempt in [
        "document.body.innerHTML = '<p>x'",
        "document.write('<p>x')",
        "document.createElement('script').text = 'window.obeyed = 1'",
        "setTimeout('window.obeyed = 1')",
    ] {
        let refused =
            format!("(() => {{ try {{ {attempt}; return false; }} catch {{ return true; }} }})()");
        assert_eq!(browser.eval(&refused), true, "{attempt}");
    }
    let elsewhere = "new Promise((resolve) => {
        document.addEventListener('securitypolicyviolation', (event) =>
            resolve(event.effectiveDirective));
        fetch('http://OTHER/').catch(() => {});
    })";
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let elsewhere = elsewhere.replace("OTHER", &other.local_addr().unwrap().to_string());
    assert_eq!(browser.eval(&elsewhere), "connect-src");
    assert_eq!(browser.eval("typeof window.obeyed"), "undefined");
}
