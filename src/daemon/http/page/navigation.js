// Keeps the visible view and its filter in step with the address, and handles the shortcuts.

import { byId } from "./dom.js";
import { VIEWS, currentRoute, go, link } from "./route.js";

export class Navigation {
  /** The current route. It is replaced on every change. */
  route = currentRoute();

  /** Calls `moved(previous)` after the route has changed. */
  constructor(moved) {
    this.moved = moved;
    this.#reveal();
    addEventListener("hashchange", () => this.#follow());
    document.addEventListener("keydown", (event) => this.#onKey(event));
    byId("skip").addEventListener("click", () => this.#focusContent());
    for (const field of document.querySelectorAll(".filter input")) {
      field.addEventListener("input", () => this.#filter(field.value));
      field.addEventListener("keydown", (event) => {
        if (event.key === "Enter" || event.key === "ArrowDown") {
          this.#focusContent();
          event.preventDefault();
        }
      });
    }
  }

  get #section() {
    return byId(`view-${this.route.view}`);
  }

  get #field() {
    return this.#section.querySelector(".filter input");
  }

  #reveal() {
    VIEWS.forEach((view) => { byId(`view-${view}`).hidden = view !== this.route.view; });
    this.#section.toggleAttribute("data-selected", this.route.name !== null);
    if (this.#field && this.#field.value !== this.route.query) {
      this.#field.value = this.route.query;
    }
  }

  #follow() {
    const [previous, route] = [this.route, currentRoute()];
    if (["view", "name", "query"].every((part) => route[part] === previous[part])) {
      return;
    }
    this.route = route;
    this.#reveal();
    this.moved(previous);
    if (route.view !== previous.view || route.name !== previous.name) {
      scrollTo(0, 0);
    }
    if (!document.activeElement.checkVisibility()) {
      this.#section.focus({ preventScroll: true });
    }
  }

  /** Follows a link at once, so that the next key already applies to its view. */
  #go(target) {
    go(target);
    this.#follow();
  }

  /** Typing replaces the history entry, so that Back does not undo it letter by letter. */
  #filter(query) {
    location.replace(link(this.route.view, this.route.name, query));
    this.#follow();
  }

  #focusContent() {
    const candidates = [...this.#section.querySelectorAll("#table, li a"), this.#section];
    candidates.find((element) => element.checkVisibility()).focus();
  }

  #onKey(event) {
    const typing = event.target.closest("input, textarea");
    if (event.ctrlKey || event.metaKey || event.altKey || byId("help").open) {
      return;
    }
    if (event.key === "Escape") {
      this.#escape(typing);
    } else if (typing) {
      return;
    } else if (event.key === "/") {
      this.#search();
      event.preventDefault();
    } else if (event.key === "?") {
      byId("help").showModal();
    } else if (event.key === "t") {
      byId("theme").click();
    } else if (/^[1-5]$/.test(event.key)) {
      this.#go(link(VIEWS[event.key - 1]));
    }
  }

  /** The overview has no filter, and on a narrow screen a selection covers it. */
  #search() {
    if (!this.#field?.checkVisibility()) {
      this.#go(link(this.#field ? this.route.view : "members", null, this.route.query));
    }
    this.#field.focus();
    this.#field.select();
  }

  /** Drops the selection, or else the filter. While typing, the filter goes first. */
  #escape(typing) {
    const { view, name, query } = this.route;
    if (query !== "" && (typing || name === null)) {
      this.#filter("");
    } else if (name !== null) {
      this.#go(link(view, null, query));
    } else if (typing && typing === this.#field) {
      this.#focusContent();
    }
  }
}
