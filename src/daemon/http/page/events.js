// The latest events, and their descriptions.

import { el } from "./dom.js";
import { clock, counted, phi, seconds, shortened, visible } from "./format.js";
import { memberLink } from "./list.js";
import { link } from "./route.js";

/** Maximum events kept in memory. */
const KEPT_MAX = 500;
/** The kind of the entry that marks a gap in the stream. */
const MISSED = "missed";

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

export class EventLog {
  /** The state of the stream; empty while it is live. */
  state = "";
  /** The agent's refusal to show its events, or null. */
  denial = null;
  /** Entries of `{key, event}`, oldest first. Event ids can repeat after a restart; keys cannot. */
  #entries = [];
  #added = 0;

  /** Calls `changed()` after every change. */
  constructor(changed) {
    this.changed = changed;
  }

  /** Adds events, given oldest first. */
  add(events) {
    for (const event of events.filter((it) => !repeatsHealth(it)).slice(-KEPT_MAX)) {
      this.#added += 1;
      this.#entries.push({ key: this.#added, event });
    }
    this.#entries.splice(0, this.#entries.length - KEPT_MAX);
    this.changed();
  }

  /** Marks a gap in the stream. */
  gap() {
    this.add([{ kind: MISSED }]);
  }

  is(state, denial = null) {
    Object.assign(this, { state, denial });
    this.changed();
  }

  /** The latest entries, newest first. */
  latest() {
    return this.#entries.toReversed();
  }

  /** The latest events about the member, newest first. */
  about(name, count) {
    const events = this.latest().map(({ event }) => event);
    return events.filter((event) => event.member === name).slice(0, count);
  }
}

/** Whether the event is an update of nothing but health, which `service-health` events describe. */
function repeatsHealth({ from, to, keys }) {
  return from === to && keys?.every((key) => key.startsWith("health:"));
}

/** The new state in a `service-health` event. */
function stateAfter({ health, drain_note: note }) {
  return note === undefined ? health : "drained";
}

/** The list item for an entry of the log. */
export function eventRow({ key, event }) {
  if (event.kind === MISSED) {
    return el("li", { class: "gap", "data-key": key }, "some events were missed");
  }
  return el("li", { "data-key": key, "data-kind": event.kind },
    el("time", { datetime: event.time, title: event.time }, dated(event.time)),
    sign(event), el("p", {}, sentence(event)));
}

/** The time of day, after the date unless that is today. */
function dated(time) {
  const then = new Date(time);
  const isToday = then.toDateString() === new Date().toDateString();
  return isToday ? clock(time) : `${then.toDateString().slice(4, 10)} ${clock(time)}`;
}

/** A dot in the colour of the event. */
export function sign(event) {
  const kind = stateAfter(event) ?? event.kind;
  return el("span", { class: "sign", "data-kind": kind, "aria-hidden": "true" });
}

/** The texts in which a filter searches. */
export function eventWords(event) {
  const { kind, member, service, name, payload, origin } = event;
  return [kind, member, service, name, payload, origin, said(event), why(event)];
}

function sentence(event) {
  if (event.uid) {
    return userSentence(event);
  }
  if (event.rejected) {
    return ["idempotency key ", el("b", {}, "conflict"), " rejected ",
      el("b", {}, visible(event.rejected.name)), detail(`from ${visible(event.origin)}`)];
  }
  if (event.kind === "gap") {
    return [`lost events ${event.first_sequence} to ${event.last_sequence}`,
      detail(`from ${visible(event.origin)}`)];
  }
  if (event.kind === "isolated") {
    const back = event.evidence?.rule === "contact-regained";
    return [back ? "this node has reconnected" : "this node is isolated"];
  }
  if (event.kind === "service-health") {
    const target = link("services", event.service);
    return [el("a", { class: "name", href: target }, visible(event.instance)), " on ",
      memberLink(event.member), ` is ${visible(stateAfter(event))}`, detail(why(event))];
  }
  return [memberLink(event.member), " ", said(event), detail(why(event))];
}

function isRefutation({ kind, from, to }) {
  return kind === "member-updated" && from === "suspect" && to === "alive";
}

/** Whether the event only says that a member's tags or services have changed. */
export function isRoutine(event) {
  return event.kind === "member-updated" && !isRefutation(event);
}

/** Describes a member event. */
export function said(event) {
  if (event.kind === "service-health") {
    return `reports ${visible(event.instance)} as ${stateAfter(event)}`;
  }
  if (isRefutation(event)) {
    return "refuted the suspicion";
  }
  return WORDS[event.kind] ?? visible(event.detail ?? event.kind);
}

/** Summarises an event's evidence. */
export function why(event) {
  if (event.kind === "service-health") {
    return visible(event.drain_note ?? event.reason ?? "");
  }
  if (event.keys && isRoutine(event)) {
    const change = (key) => event.instances?.find(({ id }) => key === `instance:${id}`)?.change;
    return visible(event.keys.map((key) => `${change(key) ?? "changed"} ${key}`).join(", "));
  }
  if (event.client) {
    return `by ${visible(event.client)}`;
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
  const short = shortened(event.payload ?? (event.payload_base64 ? "binary data" : ""));
  return [...conflict, el("b", {}, visible(event.name)), " ",
    short ? el("q", {}, visible(short)) : null, detail(`from ${visible(event.origin)}`)]
    .filter((part) => part !== null);
}

function detail(text) {
  return text ? el("span", { class: "quiet" }, ` ${text}`) : "";
}
