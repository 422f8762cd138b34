//! Bounded work with a thousand members and five thousand instances.

use serde_json::{Value, json};

use crate::browser::{Browser, END};
use crate::mock::{AT, Answers, MockApi, instance, member, problem};

const MEMBERS: usize = 1_000;
/// Maximum rows in the DOM, on a screen that shows about 15.
const ROWS_MAX: u64 = 60;
/// Maximum DOM mutations for one table update.
const CHANGES_MAX: u64 = 1_500;

const INSTANCES: usize = 5_000;
const SERVICES: usize = 200;
/// Updates per view.
const ROUNDS: usize = 3;
/// Maximum elements in the document after every view has been shown.
const ELEMENTS_MAX: u64 = 2_000;
/// Maximum elements built, and mutations made, without yielding to the browser.
const BURST_MAX: u64 = 1_500;

/// Records the largest bursts of work, which unlike durations do not depend on the machine's load,
/// and the mutations of hidden views.
const RECORD_BURSTS: &str = "
    window.work = { built: 0, mutations: 0, hidden: 0 };
    let built = 0;
    for (const method of ['createElement', 'createElementNS']) {
      const create = document[method].bind(document);
      document[method] = (...names) => {
        if (built === 0) queueMicrotask(() => { built = 0; });
        work.built = Math.max(work.built, built += 1);
        return create(...names);
      };
    }
    new MutationObserver((records) => {
      work.mutations = Math.max(work.mutations, records.length);
      work.hidden += records.filter(({ target }) => target.closest?.('.view')?.hidden).length;
    }).observe(
      document.body,
      { subtree: true, childList: true, attributes: true, characterData: true },
    );";

const ROWS: &str = "document.querySelectorAll('#table tr[data-name]').length";
const FIRST: &str = "document.querySelector('#table tr[data-name]').dataset.name";

/// Counts, in `window.changes`, the changes that are made to the document.
const COUNT_CHANGES: &str = "
    window.changes = 0;
    new MutationObserver((records) => { window.changes += records.length; }).observe(
      document.body,
      { subtree: true, childList: true, attributes: true, characterData: true },
    );";

fn thousand(status: impl Fn(usize) -> &'static str) -> Vec<Value> {
    let members = 1..=MEMBERS;
    members
        .map(|number| member(&format!("node-{number}"), status(number)))
        .collect()
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_updates_render_only_the_visible_rows() {
    let mock = MockApi::serve(thousand(|_| "alive"));
    let browser = Browser::open(&mock.address);
    let label = "document.querySelector('#ring canvas').ariaLabel";
    browser.wait_for(&format!("{label} === '1,000 members, 1000 alive'"));
    browser.visit("#/members");
    browser.wait_for(&format!("{ROWS} > 0"));
    assert_eq!(browser.text(FIRST), "node-1");
    assert_eq!(
        browser.eval("document.getElementById('table').ariaRowCount"),
        "1001"
    );

    browser.eval(COUNT_CHANGES);
    mock.change(|answers| {
        answers.members = thousand(|number| match number % 4 {
            0 => "dead",
            1 => "suspect",
            _ => "alive",
        });
    });
    // Wait for the update to finish before counting.
    browser.wait_for("document.querySelector('[data-status=dead] b').textContent === '250'");
    browser.wait_for("document.querySelectorAll('#table tr[data-status=suspect]').length > 10");
    browser.wait_for(&format!("{FIRST} === 'node-1'"));
    let changes = browser.eval("window.changes").as_u64().unwrap();
    println!("{changes} changes of the document for 500 of {MEMBERS} members");
    assert!((1..CHANGES_MAX).contains(&changes), "{changes}");
    let rows = browser.eval(ROWS).as_u64().unwrap();
    assert!(rows < ROWS_MAX, "{rows} rows");

    // End selects the last row, which has the right index.
    browser.keys(['/']);
    browser.keys(['\u{e007}', END]);
    browser.wait_for("document.querySelector('tr[data-name=node-999]') !== null");
    let place = browser.text(
        "document.getElementById('table').querySelector('[aria-selected=true]').ariaRowIndex",
    );
    assert_eq!(place, (MEMBERS + 1).to_string());
    let rows = browser.eval(ROWS).as_u64().unwrap();
    assert!(rows < ROWS_MAX, "{rows} rows");
    browser.assert_clean(false);
}

/// Changes the health of most instances and the status of half the members, and logs 500 events.
/// Every view shows the number of the `round` somewhere.
fn churn(answers: &mut Answers, round: usize) {
    let marker = format!("round-{round}.");
    answers.members =
        thousand(|number| ["dead", "suspect", "alive", "alive"][(number + round) % 4]);
    for member in &mut answers.members {
        member["tags"] = json!({"at": marker});
    }
    let instances = (0..INSTANCES).map(|number| {
        let service = format!("service-{}", number / (INSTANCES / SERVICES));
        let member = format!("node-{}", number % MEMBERS + 1);
        let health = ["critical", "warning", "passing"][(number + round) % 3];
        let mut instance = instance(&service, &member, health);
        instance["reason"] = marker.as_str().into();
        instance
    });
    answers.instances = instances.collect();
    let many = |kind, count| {
        Vec::from_iter((0..count).map(|n| problem(kind, "node-1", &format!("{kind} {n}"), &marker)))
    };
    answers.problems = [many("member-dead", 250), many("service-degraded", SERVICES)].concat();
    answers.events.extend((1..=500).map(|number| {
        json!({
            "time": AT, "kind": "service-health", "member": format!("node-{number}"),
            "service": "service-1", "instance": "service-1", "health": "critical",
            "reason": marker,
        })
    }));
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_work_of_an_update_is_bounded_in_every_view() {
    let mock = MockApi::serve(Vec::new());
    mock.change(|answers| churn(answers, 0));
    let browser = Browser::open(&mock.address);
    browser.wait_for_text("#problems", "197 more of the kind service-degraded");
    browser.wait_for_text("#problems", "247 more of the kind member-dead");
    browser.eval(RECORD_BURSTS);
    let mut round = 0;
    for (view, place) in [
        ("overview", "#problems"),
        ("members", "td.tags"),
        ("events", "#tail"),
        ("services", "#instances"),
    ] {
        browser.eval("work.built = work.mutations = 0");
        browser.visit(&format!("#/{view}"));
        browser.settle();
        // Switching views changes the one that is left.
        browser.eval("work.hidden = 0");
        let before = browser.busy_time();
        for _ in 0..ROUNDS {
            round += 1;
            mock.change(|answers| churn(answers, round));
            browser.wait_for_text(place, &format!("round-{round}."));
            browser.settle();
        }
        let busy = (browser.busy_time() - before).div_f64(ROUNDS as f64);
        let work = browser.eval("work");
        let elements = browser.eval("document.querySelectorAll('*').length");
        println!("{view}: {busy:.1?} per update, {elements} elements, {work}");
        assert!(elements.as_u64().unwrap() < ELEMENTS_MAX, "{elements}");
        for kind in ["built", "mutations"] {
            let burst = work[kind].as_u64().unwrap();
            assert!((1..BURST_MAX).contains(&burst), "{view}: {work}");
        }
        assert_eq!(work["hidden"], 0, "{view}");
    }

    // The pages and the filter reach the rest.
    browser.click("#instances ~ .pager button:last-child");
    browser.wait_for_text("#instances ~ .pager", "51–100 of 5,000");
    browser.visit("#/services/service-199?q=member:node-1000");
    browser.wait_for_texts("#instances a", &["node-1000"]);
    browser.assert_clean(false);
}
