// The event list, newest first.

import { el, setText } from "./dom.js";
import { clock, counted, phi, seconds, visible } from "./format.js";

/** Maximum events kept in memory. */
const KEPT_MAX = 500;
/** Maximum rows shown. */
const ROWS_MAX = 150;
/** Maximum payload characters shown. */
const PAYLOAD_CHARS_MAX = 200;

/** The phrase for each kind of member event. */
const WORDS = {
  "member-up": "is up",
  "member-suspect": "is suspect",
  "member-dead": "is dead",
  "member-left": "has left",
  "member-restarted": "has restarted",
  "member-updated": "was updated",
  "member-forgotten": "was removed",
  conflict: "has a name conflict",
};

export class Events {
  #kept = [];
  #waiting = [];
  #due = false;

  /** Calls `open(name)` when a member is selected. */
  constructor({ tail, state, open }) {
    Object.assign(this, { tail, state, open });
  }

  /** Adds events, given oldest first. */
  add(events) {
    this.#kept.push(...events);
    this.#kept.splice(0, this.#kept.length - KEPT_MAX);
    this.#wait(events.map((event) => this.#row(event)));
  }

  /** Marks a gap in the stream. */
  gap() {
    this.#wait([el("li", { class: "gap" }, "some events were missed")]);
  }

  /** Shows the stream's connection state. */
  is(word) {
    setText(this.state, word === "live" ? "" : word);
  }

  /** The latest events about the member, the newest first. */
  about(name, count) {
    return this.#kept.filter((event) => event.member === name).slice(-count).reverse();
  }

  /** Queues rows for the next frame. */
  #wait(rows) {
    if (rows.length === 0) {
      return;
    }
    this.#waiting.push(...rows);
    this.#waiting.splice(0, this.#waiting.length - ROWS_MAX);
    if (!this.#due) {
      this.#due = true;
      requestAnimationFrame(() => this.#render());
    }
  }

  #render() {
    this.#due = false;
    this.tail.prepend(...this.#waiting.reverse());
    this.#waiting = [];
    while (this.tail.children.length > ROWS_MAX) {
      this.tail.lastElementChild.remove();
    }
  }

  #row(event) {
    const time = el("time", { datetime: event.time, title: event.time }, clock(event.time));
    const sign = el("span", { class: "sign", "data-kind": event.kind, "aria-hidden": true });
    return el("li", { "data-kind": event.kind, "data-id": event.id }, time, sign,
      el("p", {}, ...this.#sentence(event)));
  }

  #sentence(event) {
    if (event.uid) {
      return userSentence(event);
    }
    if (event.kind === "gap") {
      return [`lost events ${event.first_sequence} to ${event.last_sequence}`,
        detail(`from ${visible(event.origin)}`)];
    }
    if (event.kind === "isolated") {
      const back = event.evidence?.rule === "contact-regained";
      return [back ? "this node has reconnected" : "this node is isolated"];
    }
    const member = el("button", { type: "button", class: "name",
      onclick: () => this.open(event.member) }, visible(event.member));
    return [member, " ", said(event), detail(why(event))];
  }
}

/** Describes a member event. */
export function said(event) {
  if (event.kind === "service-health") {
    return `reports ${visible(event.instance)} as ${event.health}`;
  }
  if (event.kind === "member-updated" && event.from === "suspect" && event.to === "alive") {
    return "refuted the suspicion";
  }
  return WORDS[event.kind] ?? visible(event.kind);
}

/** Summarises an event's evidence. */
export function why(event) {
  if (event.kind === "service-health") {
    return visible(event.reason);
  }
  const evidence = event.evidence;
  if (!evidence) {
    const other = event.other_address ? ` and ${event.other_address}` : "";
    return event.address ? visible(event.address + other) : "";
  }
  if (evidence.told_by && !evidence.decided_by) {
    return `reported by ${visible(evidence.told_by)}`;
  }
  if (!evidence.phi) {
    return evidence.rule === "told" ? "learned through gossip" : visible(evidence.rule);
  }
  const parts = [
    evidence.rule === "exited" ? "process exited" : null,
    evidence.decided_by ? `decided by ${visible(evidence.decided_by)}` : null,
    `phi ${phi(evidence.phi)}`,
    evidence.silence_ms ? `no ack for ${seconds(evidence.silence_ms)}` : null,
    evidence.witnesses ? `confirmed by ${counted(evidence.witnesses, "peer")}` : null,
    ["own", "told", "exited"].includes(evidence.rule) ? null : `rule ${visible(evidence.rule)}`,
  ];
  return parts.filter(Boolean).join(", ");
}

function userSentence(event) {
  const conflict = event.overruled ? ["idempotency key ", el("b", {}, "conflict"), " "] : [];
  const payload = event.payload ?? (event.payload_base64 ? "binary data" : "");
  const short = payload.length > PAYLOAD_CHARS_MAX
    ? `${payload.slice(0, PAYLOAD_CHARS_MAX)}…`
    : payload;
  return [...conflict, el("b", {}, visible(event.name)), " ",
    short ? el("q", {}, visible(short)) : null, detail(`from ${visible(event.origin)}`)]
    .filter((part) => part !== null);
}

function detail(text) {
  return text ? el("span", { class: "quiet" }, ` ${text}`) : "";
}
