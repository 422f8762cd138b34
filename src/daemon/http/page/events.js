// The latest events, and their descriptions.

import { el } from "./dom.js";
import { clock, counted, phi, seconds, visible } from "./format.js";
import { memberLink, passage } from "./list.js";
import { expanded } from "./names.js";
import { link } from "./route.js";

/** Maximum events kept in memory. */
const KEPT_MAX = 500;
/** The kind of the entry that marks a gap in the log. */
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
  /** The state of the updates; empty while they are live. */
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
    if (events.length === 0) {
      return;
    }
    for (const event of events.filter((it) => !repeatsHealth(it)).slice(-KEPT_MAX)) {
      this.#added += 1;
      this.#entries.push({ key: this.#added, event });
    }
    this.#entries.splice(0, this.#entries.length - KEPT_MAX);
    this.changed();
  }

  /** Marks a gap in the log. */
  gap() {
    this.add([{ kind: MISSED }]);
  }

  is(state, denial = null) {
    if (state !== this.state || denial !== this.denial) {
      Object.assign(this, { state, denial });
      this.changed();
    }
  }

  /** The latest entries, newest first. */
  latest() {
    return this.#entries.toReversed();
  }

  /** The latest entries about the member, newest first. */
  about(name, count) {
    return this.latest().filter(({ event }) => event.member === name).slice(0, count);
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
    sign(event), el("p", {}, described(event, sentence)));
}

/** The parts from `describe(event)`, or else its JSON, so that one odd entry hides no other. */
export function described(event, describe) {
  try {
    return describe(event);
  } catch {
    return [visible(JSON.stringify(event))];
  }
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
  const members = [member, origin].flatMap((short) => [short, expanded(short)]);
  const phrases = described(event, () => [said(event), why(event)]);
  return [kind, service, name, payload, ...members, ...phrases];
}

function sentence(event) {
  if (event.uid) {
    return userSentence(event);
  }
  if (event.rejected) {
    return ["idempotency key ", el("b", {}, "conflict"), " rejected ",
      el("b", {}, visible(event.rejected.name)), origin(event)];
  }
  if (event.kind === "gap") {
    return [`lost events ${event.first_sequence} to ${event.last_sequence}`, origin(event)];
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
  return [memberLink(event.member), " ", ...predicate(event)];
}

/** The parts of a member event's sentence that follow the name. */
export function predicate(event) {
  return [passage(said(event)), detail(why(event))];
}

function isRefutation({ kind, from, to }) {
  return kind === "member-updated" && from === "suspect" && to === "alive";
}

/** Whether the event only says that a member's tags or services have changed. */
export function isRoutine(event) {
  return event.kind === "member-updated" && !isRefutation(event);
}

/** Describes a member event, without escaping. */
function said(event) {
  if (event.kind === "service-health") {
    return `reports ${event.instance} as ${stateAfter(event)}`;
  }
  if (isRefutation(event)) {
    return "refuted the suspicion";
  }
  return WORDS[event.kind] ?? event.detail ?? event.kind;
}

/** Summarises an event's evidence, without escaping. */
function why(event) {
  if (event.kind === "service-health") {
    return event.drain_note ?? event.reason ?? "";
  }
  if (event.keys && isRoutine(event)) {
    const change = (key) => event.instances?.find(({ id }) => key === `instance:${id}`)?.change;
    return event.keys.map((key) => `${change(key) ?? "changed"} ${key}`).join(", ");
  }
  if (event.client) {
    return `by ${event.client}`;
  }
  const evidence = event.evidence;
  if (!evidence) {
    const other = event.other_address ? ` and ${event.other_address}` : "";
    return event.address ? event.address + other : "";
  }
  if (evidence.told_by && !evidence.decided_by) {
    return `reported by ${expanded(evidence.told_by)}`;
  }
  if (!evidence.phi) {
    return evidence.rule === "told" ? "learned through gossip" : evidence.rule;
  }
  const parts = [
    evidence.rule === "exited" ? "process exited" : null,
    evidence.decided_by ? `decided by ${expanded(evidence.decided_by)}` : null,
    `phi ${phi(evidence.phi)}`,
    evidence.silence_ms ? `no ack for ${seconds(evidence.silence_ms)}` : null,
    evidence.witnesses ? `confirmed by ${counted(evidence.witnesses, "peer")}` : null,
    ["own", "told", "exited"].includes(evidence.rule) ? null : `rule ${evidence.rule}`,
  ];
  return parts.filter(Boolean).join(", ");
}

function userSentence(event) {
  const conflict = event.overruled ? ["idempotency key ", el("b", {}, "conflict"), " "] : [];
  const payload = event.payload ?? (event.payload_base64 && `base64: ${event.payload_base64}`);
  return [...conflict, el("b", {}, visible(event.name)), " ",
    payload ? el("span", { class: "payload" }, passage(payload)) : "", origin(event)];
}

function origin(event) {
  return detail(`from ${expanded(event.origin)}`);
}

function detail(text) {
  return text ? el("span", { class: "quiet" }, " ", passage(text)) : "";
}
