//! Table virtualisation with a thousand members.

use serde_json::Value;

use crate::browser::{Browser, END};
use crate::mock::{MockApi, member};

const MEMBERS: usize = 1_000;
/// Maximum rows in the DOM, on a screen that shows about 15.
const ROWS_MAX: u64 = 60;
/// Maximum DOM mutations for one table update.
const CHANGES_MAX: u64 = 1_500;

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
fn updates_render_only_the_visible_rows() {
    let mock = MockApi::serve(thousand(|_| "alive"));
    let Some(browser) = Browser::open(&mock.address) else {
        return;
    };
    browser.wait_for(&format!("{ROWS} > 0"));
    let label = "document.querySelector('#ring canvas').ariaLabel";
    browser.wait_for(&format!("{label} === '1,000 members, 1000 alive'"));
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
