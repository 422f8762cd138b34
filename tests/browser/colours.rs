//! Contrast in both themes.

use crate::browser::Browser;
use crate::scenes::{self, VIEWS};

/// WCAG 2.2 AA for text of normal size.
const CONTRAST_MIN: f64 = 4.5;

/// Finds the visible text with the lowest contrast ratio, as defined by WCAG 2.2.
const LEAST_CONTRAST: &str = "(() => {
  const parts = (colour) => {
    const pen = document.createElement('canvas').getContext('2d', { willReadFrequently: true });
    pen.fillStyle = colour;
    pen.fillRect(0, 0, 1, 1);
    return [...pen.getImageData(0, 0, 1, 1).data];
  };
  const luminance = ([r, g, b]) => {
    const [x, y, z] = [r, g, b].map((part) => {
      const share = part / 255;
      return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * x + 0.7152 * y + 0.0722 * z;
  };
  const ground = (node) => {
    for (let at = node; at; at = at.parentElement) {
      const colour = parts(getComputedStyle(at).backgroundColor);
      if (colour[3] === 255) {
        return colour;
      }
    }
    return parts('white');
  };
  let least = [21, ''];
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let text = texts.nextNode(); text; text = texts.nextNode()) {
    const node = text.parentElement;
    if (!text.data.trim() || !node.checkVisibility() || node.closest('noscript')) {
      continue;
    }
    const [a, b] = [luminance(parts(getComputedStyle(node).color)), luminance(ground(node))];
    const contrast = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
    if (contrast < least[0]) {
      least = [contrast, text.data];
    }
  }
  return least;
})()";

const GROUND: &str = "getComputedStyle(document.body).backgroundColor";

fn assert_readable(browser: &Browser, what: &str) {
    let least = browser.eval(LEAST_CONTRAST);
    let contrast = least[0].as_f64().unwrap();
    assert!(
        contrast >= CONTRAST_MIN,
        "{what}: {contrast:.2} of {}",
        least[1]
    );
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_both_schemes_can_be_read_and_a_choice_is_remembered() {
    let mock = scenes::troubled();
    let browser = Browser::open(&mock.address);
    let mut grounds = Vec::new();
    for scheme in ["light", "dark"] {
        // Disable animations so that colours are final.
        browser.prefer(scheme, "reduce");
        browser.reload();
        for view in VIEWS {
            view.show(&browser);
            assert_readable(&browser, &format!("{}, {scheme}", view.name));
        }
        grounds.push(browser.text(GROUND));
    }
    assert_ne!(grounds[0], grounds[1]);
    // Cycle from the system theme to light, then dark.
    for (ground, theme) in [(&grounds[0], "light"), (&grounds[1], "dark")] {
        browser.keys(['t']);
        browser.wait_for(&format!(
            "document.documentElement.dataset.theme === '{theme}'"
        ));
        assert_eq!(browser.text(GROUND), *ground);
        browser.reload();
        assert_eq!(browser.text(GROUND), *ground, "remembered");
    }
    browser.assert_clean(false);
}

#[test]
#[ignore = "slow, and needs chromium"]
fn slow_the_calm_overview_can_be_read() {
    let mock = scenes::calm();
    let browser = Browser::open(&mock.address);
    browser.wait_for_text("#verdict", "All is well");
    for scheme in ["light", "dark"] {
        browser.prefer(scheme, "reduce");
        browser.settle();
        assert_readable(&browser, scheme);
    }
}
