// Applies the system or user-selected colour theme before the first paint.

(() => {
  const ORDER = ["system", "light", "dark"];
  const SIGN = { system: "◐", light: "☀", dark: "☾" };
  const KEY = "rumord-theme";

  const root = document.documentElement;

  /** The saved theme. Storage may be blocked. */
  function chosen() {
    try {
      const theme = localStorage.getItem(KEY);
      return ORDER.includes(theme) ? theme : "system";
    } catch {
      return "system";
    }
  }

  function remember(theme) {
    try {
      localStorage.setItem(KEY, theme);
    } catch {
      // Without storage, the choice lasts until the page is reloaded.
    }
  }

  function apply(theme) {
    root.dataset.theme = theme;
    const button = document.getElementById("theme");
    if (button) {
      button.textContent = SIGN[theme];
      button.setAttribute("aria-label", `Theme: ${theme}`);
    }
    document.dispatchEvent(new Event("themechange"));
  }

  function next() {
    const theme = ORDER[(ORDER.indexOf(root.dataset.theme) + 1) % ORDER.length];
    remember(theme);
    apply(theme);
  }

  apply(chosen());
  document.addEventListener("DOMContentLoaded", () => {
    apply(chosen());
    document.getElementById("theme").addEventListener("click", next);
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => apply(chosen()));
})();
