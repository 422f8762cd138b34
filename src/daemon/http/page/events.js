// The tail of the log: what happened, the newest first.

import { el, say } from "./dom.js";
import { clock, counted, phi, seconds, visible } from "./format.js";

/** Events that the page keeps. */
const KEPT_MAX = 500;
/** Events that are shown. */
const ROWS_MAX = 150;
/** Characters of a payload that are shown. */
const PAYLOAD_CHARS_MAX = 200;

/** What became of a member, in words. */
const WORDS = {
  "member-up": "is up",
  "member-suspect": "is suspect",
  "member-dead": "is dead",
  "member-left": "has left",
  "member-restarted": "has restarted",
  "member-updated": "has changed",
  "member-forgotten": "is forgotten",
  conflict: "is the name of two processes",
};

/** The events of the page. */
export class Events {
  #kept = [];
  #waiting = [];
  #due = false;

  /** `open(name)` is called for a member that is to be explained. */
  constructor({ tail, state, open }) {
    Object.assign(this, { tail, state, open });
  }

  /** Takes what came, oldest first. */
  add(events) {
    this.#kept.push(...events);
    this.#kept.splice(0, this.#kept.length - KEPT_MAX);
    this.#wait(events.map((event) => this.#row(event)));
  }

  /** Something is missing between what came and what will. */
  gap() {
    this.#wait([el("li", { class: "gap" }, "events are missing here: the log has gone on")]);
  }

  /** Says how the stream is. */
  is(word) {
    say(this.state, word === "live" ? "" : word);
  }

  /** The latest events about the member, the newest first. */
  about(name, count) {
    return this.#kept.filter((event) => event.member === name).slice(-count).reverse();
  }

  /** Rows go in with the next frame, and no more of them than are kept. */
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
      return [back ? "contact is back" : "no contact to anybody"];
    }
    const member = el("button", { type: "button", class: "name",
      onclick: () => this.open(event.member) }, visible(event.member));
    return [member, " ", said(event), detail(why(event))];
  }
}

/** What happened to the member of an event. */
export function said(event) {
  if (event.kind === "member-updated" && event.from === "suspect" && event.to === "alive") {
    return "is alive after all";
  }
  return WORDS[event.kind] ?? visible(event.kind);
}

/** What that rests on, shortly. */
export function why(event) {
  const evidence = event.evidence;
  if (!evidence) {
    const other = event.other_address ? ` and ${event.other_address}` : "";
    return event.address ? visible(event.address + other) : "";
  }
  if (evidence.told_by) {
    return `told by ${visible(evidence.told_by)}`;
  }
  const parts = [
    `phi ${phi(evidence.phi)}`,
    evidence.silence_ms ? `${seconds(evidence.silence_ms)} silent` : null,
    evidence.witnesses ? counted(evidence.witnesses, "witness", "witnesses") : null,
    evidence.rule === "own" ? null : `rule ${visible(evidence.rule)}`,
  ];
  return parts.filter(Boolean).join(", ");
}

function userSentence(event) {
  const conflict = event.overruled ? ["one key, two events: ", el("b", {}, "conflict"), " "] : [];
  const payload = event.payload ?? (event.payload_base64 ? "bytes" : "");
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
