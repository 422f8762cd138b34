//! The layout of every view at several screen sizes, during failures.

use serde_json::json;

use crate::browser::Browser;
use crate::scenes::{self, VIEWS};

const FAULTS: &str = include_str!("layout.js");

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_nothing_overlaps_or_overflows_in_any_view() {
    let mock = scenes::troubled();
    let browser = Browser::open(&mock.address);
    browser.prefer("light", "reduce");
    for view in VIEWS {
        view.show(&browser);
        for (width, height) in [
            (360, 740),
            (390, 844),
            (768, 1024),
            (1024, 720),
            (1280, 720),
            (1920, 1080),
            (2560, 1440),
        ] {
            browser.resize(width, height);
            browser.settle();
            let scene = format!("{}-{width}", view.name);
            browser.screenshot(&scene);
            assert_eq!(browser.eval(FAULTS), json!([]), "{scene}");
            if view.name == "members" {
                let wide = "['td.name', 'td.status']
                    .every((cell) => document.querySelector(cell).offsetWidth > 60)";
                assert_eq!(browser.eval(wide), true, "{scene}");
            }
        }
    }
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_nine_members_fit_a_laptop_screen() {
    let mock = scenes::troubled();
    let browser = Browser::open_at(&mock.address, "#/members");
    browser.resize(1280, 720);
    browser.wait_for_text("#notice", "the disk is full");
    browser.wait_for(
        "[...document.querySelectorAll('td.name')].filter((cell) => {
          const { left, bottom } = cell.getBoundingClientRect();
          return cell.contains(document.elementFromPoint(left + 2, bottom - 2));
        }).length === 9",
    );
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_layout_check_finds_each_kind_of_fault() {
    let mock = scenes::calm();
    let browser = Browser::open(&mock.address);
    browser.wait_for_text("#verdict", "All is well");
    for (selector, style, fault) in [
        ("footer", "position: fixed; top: 100px", "overlaps <footer"),
        (
            "#verdict-detail",
            "margin-top: -24px",
            "All is well overlaps",
        ),
        (".card", "height: 30px", "cuts off All is well"),
        ("main", "width: 120vw", "scrolls sideways"),
    ] {
        let target = format!("document.querySelector('{selector}').style.cssText");
        browser.eval(&format!("{target} = '{style}'"));
        let faults = browser.eval(FAULTS).to_string();
        assert!(faults.contains(fault), "{style}: {faults}");
        browser.eval(&format!("{target} = ''"));
    }
}
