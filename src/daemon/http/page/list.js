// A list that shows one page of its items, and the parts that rows have in common.

import { el, patch, setText } from "./dom.js";
import { number, prose, shortened, visible } from "./format.js";
import { expanded } from "./names.js";
import { link } from "./route.js";

/** Maximum tags or services shown per row. */
const CHIPS_MAX = 6;

export class PagedList {
  #items = [];
  #page = 0;

  /** Adds page controls after `list`. `row(item)` builds an element with a `data-key`. */
  constructor(list, size, row) {
    Object.assign(this, { list, size, row });
    const button = (label, step) =>
      el("button", { type: "button", onclick: () => this.#turn(step) }, label);
    this.pager = el("div", { class: "pager", hidden: true },
      el("span"), button("Previous", -1), button("Next", 1));
    this.empty = el("p", { class: "empty", hidden: true });
    list.after(this.empty, this.pager);
  }

  /** Shows `items`, or the text `none` if there are none. */
  show(items, none = "") {
    this.#items = items;
    setText(this.empty, none);
    this.empty.hidden = items.length > 0 || none === "";
    this.render();
  }

  /** Makes the next `show` begin on the page of the item at `index`. */
  seek(index) {
    this.#page = Math.floor(index / this.size);
  }

  #turn(step) {
    this.#page += step;
    this.render();
    this.list.parentElement.scrollIntoView({ block: "start" });
  }

  render() {
    const count = this.#items.length;
    const last = Math.max(0, Math.ceil(count / this.size) - 1);
    this.#page = Math.max(0, Math.min(last, this.#page));
    const first = this.#page * this.size;
    const shown = this.#items.slice(first, first + this.size);
    patch(this.list, shown.map((item) => this.row(item)));
    const [range, previous, next] = this.pager.children;
    this.pager.hidden = last === 0;
    setText(range, `${number(first + 1)}–${number(first + shown.length)} of ${number(count)}`);
    // A disabled button would lose the keyboard focus.
    previous.ariaDisabled = this.#page === 0;
    next.ariaDisabled = this.#page === last;
  }
}

/** A word with the colour and shape of a member `status`. */
export function badge(status, word) {
  return el("span", { class: "badge", "data-status": status }, visible(word));
}

export function memberLink(name) {
  return el("a", { class: "name", href: link("members", String(name)) }, visible(expanded(name)));
}

/** Free text in its own writing direction. Of a long one, a click shows the rest. */
export function passage(original) {
  const text = original.trimEnd();
  // Quotes around the span stay out of the text's direction.
  const part = (shown) => el("span", { class: "prose" }, el("bdi", {}, prose(shown)));
  const preview = shortened(text);
  return preview === text
    ? part(text)
    : el("details", { class: "long" }, el("summary", {}, part(preview)), part(text));
}

/** The first few of `words`, and the number of the rest. */
export function chips(words) {
  const chip = (word) => el("span", { class: "chip" }, visible(word));
  const shown = words.slice(0, CHIPS_MAX).map(chip);
  return words.length > CHIPS_MAX ? [...shown, `+${words.length - CHIPS_MAX}`] : shown;
}
