//! Members that say markup: it is shown, never obeyed.

use serde_json::json;

use crate::browser::Browser;
use crate::stand_in::{AT, StandIn, member};

const MARKUP: &str =
    "<img src=/stolen onerror=\"window.obeyed=1\"><script>window.obeyed=1</script>";

/// Everything that a peer can say, in each place where it is shown.
fn hostile() -> StandIn {
    let mut says = member("n2", "suspect");
    says["name"] = MARKUP.into();
    says["address"] = MARKUP.into();
    says["tags"] = json!({ MARKUP: MARKUP, "turned": "\u{202e}gnp.exe" });
    says["services"] = json!([{"name": MARKUP, "port": 80, "tags": {}}]);
    says["maintenance"] = json!({"until": AT, "reason": MARKUP});
    let stand_in = StandIn::serve(vec![member("n1", "alive"), says]);
    stand_in.change(|answers| {
        answers.node["cluster"] = MARKUP.into();
        answers.node["name"] = MARKUP.into();
        answers.node["sealing"]["primary"] = MARKUP.into();
        answers.node["sealing"]["mode"] = MARKUP.into();
        answers.node["unreached_pairs"] = json!({"datagram": 1, "stream": 0});
        answers.pairs = vec![json!({
            "observer": MARKUP, "subject": "n1", "datagram": MARKUP, "stream": MARKUP,
            "heard": true, "since": AT, "cause": MARKUP, "detail": MARKUP,
        })];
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
        ];
    });
    stand_in
}

#[test]
fn what_members_say_is_text_everywhere() {
    let stand_in = hostile();
    let Some(browser) = Browser::open(&stand_in.address) else {
        return;
    };
    browser.wait_for("document.querySelectorAll('#table tr[data-name]').length === 2");
    browser.wait_for("document.querySelectorAll('#tail li').length === 3");
    browser.wait_for("document.querySelectorAll('#remarks li').length > 0");
    browser.ask("document.querySelector('#table tr[data-status=suspect]').click()");
    browser.wait_for("document.querySelectorAll('#panel-sections section').length >= 3");
    let places = [
        "#cluster",
        "#facts",
        "#remarks",
        "#tail",
        "#panel-title",
        "#panel-status",
        "#panel-summary",
        "#panel-sections",
        "#panel-raw pre",
        "#table .name b",
        "#table .address",
        "#table .tags",
        "#table .services",
        "#table .maintenance",
    ];
    for place in places {
        let text =
            format!("[...document.querySelectorAll('{place}')].map((it) => it.textContent).join()");
        browser.wait_for(&format!("({text}).includes('<img src=/stolen')"));
    }
    // Text that would turn other text round is spelt out.
    let tags =
        browser.text("document.querySelector('#table tr[data-status=suspect] .tags').textContent");
    assert!(tags.contains("turned=\\u{202e}gnp.exe"), "{tags}");
    let images = browser.ask("document.images.length");
    assert_eq!(images, 1, "the page's own");
    let scripts = browser.ask("document.scripts.length");
    assert_eq!(scripts, 2, "the page's own");
    assert_eq!(browser.ask("typeof window.obeyed"), "undefined");
    browser.assert_clean(false);
}

/// The policy stops what the page's own care would let through.
#[test]
fn markup_made_of_text_is_refused_by_the_policy() {
    let stand_in = StandIn::serve(vec![member("n1", "alive")]);
    let Some(browser) = Browser::open(&stand_in.address) else {
        return;
    };
    browser.wait_for("document.querySelectorAll('#table tr[data-name]').length === 1");
    for attempt in [
        "document.body.innerHTML = '<p>x'",
        "document.write('<p>x')",
        "document.createElement('script').text = 'window.obeyed = 1'",
        "setTimeout('window.obeyed = 1')",
    ] {
        let refused =
            format!("(() => {{ try {{ {attempt}; return false; }} catch {{ return true; }} }})()");
        assert_eq!(browser.ask(&refused), true, "{attempt}");
    }
    let elsewhere = "new Promise((resolve) => {
        document.addEventListener('securitypolicyviolation', (event) =>
            resolve(event.effectiveDirective));
        fetch('http://OTHER/').catch(() => {});
    })";
    let other = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let elsewhere = elsewhere.replace("OTHER", &other.local_addr().expect("bound").to_string());
    assert_eq!(browser.ask(&elsewhere), "connect-src");
    assert_eq!(browser.ask("typeof window.obeyed"), "undefined");
}
