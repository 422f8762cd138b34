//! The page stays current, whatever the user is doing with it.

use support::Agent;
use support::tools::clean;

use crate::browser::Browser;
use crate::mock::{MockApi, member};

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_panel_shows_a_death_and_keeps_the_selection_and_the_focus() {
    let mut agents = support::three("local");
    clean(&agents[2].command_line("service add web --port 80"));
    let browser = Browser::open_at(&agents[0].http, "#/members/n3");
    browser.wait_for_text("#panel-sections a", "web:80");
    browser.wait_for_texts("#panel-status", &["alive"]);
    browser.eval(
        "document.querySelector('#panel-sections a').focus();
        getSelection().selectAllChildren(document.querySelector('dd[data-key=Address]'))",
    );

    agents[2].kill();
    browser.wait_for_texts("#panel-status", &["dead"]);
    browser.wait_for_text("#panel-summary", "n3 is dead");
    assert_eq!(browser.text("String(getSelection())"), agents[2].gossip);
    assert_eq!(browser.text("document.activeElement.textContent"), "web:80");
    browser.screenshot("panel-selected");
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_panel_shows_no_status_that_it_cannot_refresh() {
    let mock = MockApi::serve(vec![member("n1", "alive")]);
    let browser = Browser::open_at(&mock.address, "#/members/n1");
    browser.wait_for_text("#panel-status", "alive");

    mock.change(|answers| answers.broken = Some("/v1/members/n1/explain"));
    browser.wait_for_text("#panel-summary", "the store is unavailable");
    browser.wait_for("document.getElementById('panel-status').hidden");
    mock.change(|answers| answers.broken = None);
    browser.wait_for_text("#panel-status", "alive");
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_tip_under_a_resting_pointer_follows_its_member() {
    let mock = MockApi::serve(vec![member("n1", "alive"), member("n2", "alive")]);
    let browser = Browser::open(&mock.address);
    // Moves the pointer down the middle of the diagram until it meets the first member.
    browser.wait_for(
        "(() => {
          const canvas = document.querySelector('#ring canvas');
          const tip = document.querySelector('#ring .tip');
          const { x, width, top, bottom } = canvas.getBoundingClientRect();
          for (let y = top; y < bottom && tip.hidden; y += 4) {
            const place = { clientX: x + width / 2, clientY: y };
            canvas.dispatchEvent(new PointerEvent('pointermove', place));
          }
          return !tip.hidden;
        })()",
    );
    browser.wait_for_text("#ring .tip", "n1 alive");

    mock.change(|answers| answers.members[0]["status"] = "dead".into());
    browser.wait_for_text("#ring .tip", "n1 dead");
    browser.assert_clean(false);
}

/// A browser has six connections to an agent.
#[test]
#[ignore = "slow, and needs chromium"]
fn slow_more_windows_than_connections_all_stay_current() {
    let agent = Agent::start("n1", &[]);
    let browser = Browser::open(&agent.http);
    let windows = Vec::from_iter((0..7).map(|_| browser.open_window("#/overview")));

    clean(&agent.command_line("event deploy v42"));
    clean(&agent.command_line("service add web --port 80"));
    for window in &windows {
        browser.switch_to(window);
        browser.wait_for_text("#latest", "deploy v42");
        browser.wait_for_text("#summary", "web");
        browser.wait_for_text("#verdict", "All is well");
    }
    browser.assert_clean(false);
}
