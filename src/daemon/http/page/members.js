// The member table. It is virtualised: only visible rows exist in the DOM.

import { now } from "./api.js";
import { el, setAttribute, setText } from "./dom.js";
import { marks, memberMatcher, serviceWords, sorted, tagWords } from "./filter.js";
import { clock, length, number, phi, prose, trip, visible } from "./format.js";
import { badge, chips } from "./list.js";
import { Abbreviator, fullName } from "./names.js";

/** Extra rows rendered above and below the viewport. */
const OVERSCAN = 6;
/** Changed rows flash only if there are this few, because each repaints with every frame. */
const FLASHES_MAX = 5;
/** The phi at which the bar is full. */
const PHI_FULL = 10;
/** The phi from which a cell is highlighted. */
const PHI_NOTABLE = 2;

/** The horizontal padding of a cell in pixels, plus a margin for rounding. */
const CELL_PADDING = 20;

const COLUMNS = [
  { key: "status", label: "Status", paint: paintStatus },
  { key: "name", label: "Name", paint: paintName },
  { key: "address", label: "Address", paint: paintAddress },
  { key: "phi", label: "Phi", paint: paintPhi, descends: true },
  { key: "rtt", label: "RTT", paint: paintTrip, descends: true },
  { key: "since", label: "Since", paint: paintSince, descends: true },
  { key: "tags", label: "Tags", paint: (cell, member) => paintChips(cell, tagWords(member)) },
  { key: "services", label: "Services", paint: paintServices },
  { key: "maintenance", label: "Maintenance", paint: paintMaintenance },
];

export class Members {
  #all = [];
  #names = new Abbreviator([]);
  #ruler = document.createElement("canvas").getContext("2d");
  #shown = [];
  #matches = memberMatcher("");
  #sort = { key: "status", descending: false };
  #active = null;
  #marked = null;
  #rows = [];
  #spacers = [];
  #heads = new Map();
  #statuses = new Map();
  #changed = new Set();
  #due = false;

  /** Calls `open(name)` when a member is selected. */
  constructor({ scroller, table, empty, shown, open }) {
    Object.assign(this, { scroller, table, empty, count: shown, open });
    this.body = table.tBodies[0];
    this.#buildHead();
    this.#spacers = [spacer(), spacer()];
    this.body.append(...this.#spacers);
    scroller.addEventListener("scroll", () => this.#request(), { passive: true });
    new ResizeObserver(() => this.#request()).observe(scroller);
    table.addEventListener("keydown", (event) => this.#onKey(event));
    table.addEventListener("focus", () => this.#onFocus());
    this.body.addEventListener("click", (event) => this.#onClick(event));
  }

  /** Shows the members of a new table. */
  show(members) {
    for (const { name, status } of members) {
      const before = this.#statuses.get(name);
      if (before && before !== status) {
        this.#changed.add(name);
      }
    }
    this.#statuses = new Map(members.map(({ name, status }) => [name, status]));
    this.#all = members;
    this.#names = new Abbreviator(members);
    this.#arrange();
  }

  /** Applies a filter expression. */
  filter(text) {
    try {
      this.#matches = memberMatcher(text);
      setText(this.empty, "No members match. Press Esc to clear the filter.");
    } catch {
      this.#matches = () => false;
      setText(this.empty, "The pattern is not a valid regular expression in JavaScript’s syntax.");
    }
    this.scroller.scrollTop = 0;
    this.#arrange();
  }

  /** Highlights the member whose details are open, or none if `name` is null. */
  mark(name) {
    this.#marked = name;
    this.#request();
  }

  /** Refreshes the displayed ages. */
  tick() {
    this.#request();
  }

  /** Gives the table keyboard focus. */
  focus() {
    this.table.focus({ preventScroll: true });
  }

  #buildHead() {
    const heads = COLUMNS.map(({ key, label }) => {
      const button = el("button", { type: "button", onclick: () => this.#sortBy(key) }, label);
      const head = el("th", { scope: "col", class: key }, button);
      this.#heads.set(key, head);
      return head;
    });
    this.table.tHead.append(el("tr", { "aria-rowindex": 1 }, heads));
    this.table.setAttribute("aria-colcount", COLUMNS.length);
    this.#markSort();
  }

  #sortBy(key) {
    const descends = COLUMNS.find((column) => column.key === key).descends ?? false;
    const again = this.#sort.key === key;
    this.#sort = { key, descending: again ? !this.#sort.descending : descends };
    this.#markSort();
    this.scroller.scrollTop = 0;
    this.#arrange();
  }

  #markSort() {
    for (const [key, head] of this.#heads) {
      const word = this.#sort.descending ? "descending" : "ascending";
      head.setAttribute("aria-sort", key === this.#sort.key ? word : "none");
    }
  }

  /** Filters and sorts; the rows follow with the next frame. */
  #arrange() {
    this.#shown = sorted(this.#all.filter(this.#matches), this.#sort.key, this.#sort.descending);
    this.table.setAttribute("aria-rowcount", this.#shown.length + 1);
    this.empty.hidden = this.#shown.length > 0 || this.#all.length === 0;
    const some = `${number(this.#shown.length)} of `;
    const all = number(this.#all.length);
    setText(this.count, this.#shown.length === this.#all.length ? all : some + all);
    this.#request();
  }

  #request() {
    if (!this.#due) {
      this.#due = true;
      requestAnimationFrame(() => {
        this.#due = false;
        this.#render();
      });
    }
  }

  /** Renders the visible rows. Reads the layout before writing, to avoid forced reflows. */
  #render() {
    const height = rowHeight(this.table);
    const first = Math.max(0, Math.floor(this.scroller.scrollTop / height) - OVERSCAN);
    const room = Math.ceil(this.scroller.clientHeight / height) + 2 * OVERSCAN;
    const start = Math.min(first, Math.max(0, this.#shown.length - room));
    const seen = this.#shown.slice(start, start + room);
    const frame = { time: now(), label: this.#labeller() };
    this.#keepRows(seen.length);
    const below = this.#shown.length - start - seen.length;
    stretch(this.#spacers[0], start * height);
    stretch(this.#spacers[1], below * height);
    seen.forEach((member, at) => this.#fill(this.#rows[at], member, start + at, frame));
    const active = seen.some((member) => member.name === this.#active);
    this.#activate(active ? rowId(this.#active) : null);
    this.#changed.clear();
  }

  /** Returns a function that abbreviates a member's name to the width of its column. */
  #labeller() {
    const { fontSize, fontFamily } = getComputedStyle(this.table);
    this.#ruler.font = `600 ${fontSize} ${fontFamily}`;
    const width = this.#heads.get("name").clientWidth - CELL_PADDING;
    const fits = (text) => this.#ruler.measureText(text).width <= width;
    return (member) => this.#names.abbreviate(member, fits);
  }

  #keepRows(count) {
    while (this.#rows.length > count) {
      this.#rows.pop().remove();
    }
    while (this.#rows.length < count) {
      const row = el("tr", {}, COLUMNS.map(({ key }) => el("td", { class: key })));
      row.addEventListener("animationend", () => row.classList.remove("changed"));
      this.#rows.push(row);
      this.#spacers[1].before(row);
    }
  }

  #fill(row, member, at, frame) {
    if (row.dataset.name !== member.name) {
      row.dataset.name = member.name;
      row.id = rowId(member.name);
      row.classList.remove("changed");
    }
    row.classList.toggle("open", member.name === this.#marked);
    setAttribute(row, "data-status", member.status);
    setAttribute(row, "aria-rowindex", String(at + 2));
    setAttribute(row, "aria-selected", String(member.name === this.#active));
    COLUMNS.forEach(({ paint }, column) => paint(row.cells[column], member, frame));
    if (this.#changed.has(member.name) && this.#changed.size <= FLASHES_MAX) {
      row.classList.remove("changed");
      requestAnimationFrame(() => row.classList.add("changed"));
    }
  }

  #activate(id) {
    if (id) {
      setAttribute(this.table, "aria-activedescendant", id);
    } else {
      this.table.removeAttribute("aria-activedescendant");
    }
  }

  #onFocus() {
    if (!this.#shown.some((member) => member.name === this.#active)) {
      this.#move(0);
    }
  }

  #onClick(event) {
    const name = event.target.closest("tr[data-name]")?.dataset.name;
    if (name) {
      this.#active = name;
      this.#request();
      this.open(name);
    }
  }

  #onKey(event) {
    if (event.target !== this.table || event.ctrlKey || event.metaKey || event.altKey) {
      return;
    }
    const at = this.#shown.findIndex((member) => member.name === this.#active);
    const page = Math.max(1, Math.floor(this.scroller.clientHeight / rowHeight(this.table)) - 2);
    const last = this.#shown.length - 1;
    const to = {
      ArrowDown: at + 1, j: at + 1, ArrowUp: at - 1, k: at - 1,
      PageDown: at + page, PageUp: at - page, Home: 0, End: last,
    }[event.key];
    if (to !== undefined) {
      this.#move(Math.min(last, Math.max(0, to)));
      event.preventDefault();
    } else if ((event.key === "Enter" || event.key === " ") && at >= 0) {
      this.open(this.#active);
      event.preventDefault();
    }
  }

  /** Selects the row at index `at` and scrolls it into view. */
  #move(at) {
    this.#active = this.#shown[at]?.name ?? null;
    const height = rowHeight(this.table);
    const top = at * height;
    const room = this.scroller.clientHeight - this.table.tHead.offsetHeight;
    if (top < this.scroller.scrollTop) {
      this.scroller.scrollTop = top;
    } else if (top + height > this.scroller.scrollTop + room) {
      this.scroller.scrollTop = top + height - room;
    }
    this.#request();
  }
}

function rowId(name) {
  return `row-${name}`;
}

/** The row height in pixels, from the style sheet. */
function rowHeight(table) {
  return parseFloat(getComputedStyle(table).getPropertyValue("--row")) || 38;
}

function spacer() {
  // A single cell, because cells for hidden columns would widen the table.
  return el("tr", { class: "spacer", "aria-hidden": true }, el("td"));
}

function stretch(row, height) {
  const wanted = `${height}px`;
  if (row.style.height !== wanted) {
    row.style.height = wanted;
    row.hidden = height === 0;
  }
}

/** Records `what` as the content of `cell` and returns whether it changed. */
function differs(cell, what) {
  if (cell.shows === what) {
    return false;
  }
  cell.shows = what;
  return true;
}

function paintStatus(cell, member) {
  if (differs(cell, member.status)) {
    cell.replaceChildren(badge(member.status, member.status));
  }
}

function paintName(cell, member, { label }) {
  const [name, text] = [visible(fullName(member)), label(member)];
  const notes = marks(member);
  if (differs(cell, [name, text, ...notes].join("\n"))) {
    cell.title = cell.ariaLabel = [name, ...notes].join(", ");
    cell.replaceChildren(el("b", {}, text), el("span", { class: "mark" }, notes.join(" · ")));
  }
}

function paintAddress(cell, member) {
  const text = visible(member.address ?? "–");
  if (differs(cell, text)) {
    cell.title = text;
    cell.textContent = text;
  }
}

function paintPhi(cell, member) {
  const text = phi(member.phi);
  const lives = member.status === "alive" || member.status === "suspect";
  const notable = lives && member.phi >= PHI_NOTABLE;
  if (differs(cell, `${text}${notable}`)) {
    const bar = el("i");
    bar.style.width = `${Math.min(100, (100 * member.phi) / PHI_FULL)}%`;
    cell.classList.toggle("notable", notable);
    cell.replaceChildren(el("span", {}, text), el("span", { class: "gauge" }, bar));
  }
}

function paintTrip(cell, member) {
  const text = trip(member.rtt_ms);
  if (differs(cell, text)) {
    cell.textContent = text;
  }
}

function paintSince(cell, member, { time }) {
  const text = length(time - Date.parse(member.since));
  if (differs(cell, `${text}\n${member.since}`)) {
    cell.textContent = text;
    cell.title = `since ${member.since}`;
  }
}

function paintChips(cell, words) {
  const seen = words.map(visible);
  if (!differs(cell, seen.join("\n"))) {
    return;
  }
  cell.title = seen.join("\n");
  cell.replaceChildren(...chips(words));
}

function paintServices(cell, member) {
  paintChips(cell, serviceWords(member));
  [...cell.children].forEach((chip, at) =>
    setAttribute(chip, "data-health", member.services[at].health ?? "passing"));
}

function paintMaintenance(cell, member) {
  const lease = member.maintenance;
  const text = lease ? `until ${clock(lease.until)}` : "";
  if (differs(cell, `${text}\n${lease?.reason ?? ""}`)) {
    cell.textContent = [text, prose(lease?.reason ?? "")].filter(Boolean).join(" · ");
    cell.title = cell.textContent;
  }
}
