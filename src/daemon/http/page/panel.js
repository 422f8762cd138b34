// The details panel: the evidence for one member's status.

import { read } from "./api.js";
import { byId, copy, el, patch, setText, svg } from "./dom.js";
import { described, predicate, sign } from "./events.js";
import { serviceWords, tagWords } from "./filter.js";
import {
  clock, counted, exactly, health, linkFault, percent, phi, prose, seconds, shortened, trip,
  visible,
} from "./format.js";
import { passage } from "./list.js";
import { expanded, fullName } from "./names.js";
import { link } from "./route.js";

/** Maximum probes and events listed. */
const PROBES_MAX = 12;
const EVENTS_MAX = 8;
/** The bar's minimum scale, as a multiple of the dead threshold. */
const HEADROOM = 1.15;
/** The command line's default agent address. */
const HTTP_DEFAULT = "http://127.0.0.1:7481";

/** Descriptions of the API's `rule` values. */
const SOURCES = {
  self: "local node",
  answered: "probe ack",
  told: "gossip",
  own: "local failure detector",
  exited: "process exit",
  isolated: "this node is isolated",
  degraded: "evicted for packet loss",
  stored: "saved before restart",
};

const PARTS = [
  ["own_misses", "failed direct probes"],
  ["witnesses", "failed indirect probes"],
  ["heartbeats", "overdue heartbeats"],
];

export class Panel {
  #name = null;
  #requests = 0;
  #answered = 0;

  constructor(events) {
    Object.assign(this, { events, root: byId("panel") });
    byId("panel-command").addEventListener("click", (event) => copied(event.currentTarget));
  }

  /** The member shown, or null if the panel is closed. */
  get name() {
    return this.#name;
  }

  /** Explains `name`. `member` is its row of the table, if it has one. */
  show(name, member) {
    this.member = member;
    setText(byId("panel-title"), visible(member ? fullName(member) : name));
    if (name !== this.#name) {
      this.#name = name;
      this.#clear();
      this.root.hidden = false;
      byId("panel-title").focus({ preventScroll: true });
    }
    this.#refresh();
  }

  close() {
    this.#name = null;
    this.root.hidden = true;
  }

  async #refresh() {
    const name = this.#name;
    this.#requests += 1;
    const request = this.#requests;
    const path = `v1/members/${encodeURIComponent(name)}/explain`;
    const answer = await read(path).catch((error) => error);
    // Waiting for the very latest answer would show none while the table keeps changing.
    if (request < this.#answered || name !== this.#name) {
      return;
    }
    this.#answered = request;
    if (answer instanceof Error) {
      this.#clear();
      setText(byId("panel-summary"), visible(answer.status === 404
        ? `${name} is not a member.`
        : `The details cannot be loaded: ${answer.message}.`));
    } else {
      this.#show(answer);
    }
  }

  #clear() {
    setText(byId("panel-summary"), "");
    byId("panel-status").hidden = byId("panel-command").hidden = byId("panel-raw").hidden = true;
    byId("panel-evidence").replaceChildren();
    byId("panel-sections").replaceChildren();
    byId("panel-inside").scrollTop = 0;
  }

  /** Changes only what differs, so that the focus and a selection survive. */
  #show(answer) {
    const badge = byId("panel-status");
    badge.hidden = false;
    badge.dataset.status = answer.status;
    setText(badge, answer.status);
    setText(byId("panel-summary"), readable(answer.summary));
    const button = byId("panel-command");
    button.hidden = byId("panel-raw").hidden = false;
    button.dataset.copy = command(["explain", answer.name]);
    setText(button, button.dataset.copy);
    patch(byId("panel-evidence"), evidence(answer));
    patch(byId("panel-sections"), sections(answer, this.member, this.events));
    const lines = prose(JSON.stringify(answer, null, 2)).split(/^/m);
    patch(byId("panel-raw").querySelector("pre"), lines.map((line) => new Text(line)));
  }
}

/** A command line, with --http if this node is not at the default address. */
export function command(words) {
  const root = new URL(".", document.baseURI).href.replace(/\/$/, "");
  return ["rumord", ...words, ...(root === HTTP_DEFAULT ? [] : ["--http", root])].join(" ");
}

/** Copies a button's command and briefly shows the result. */
export async function copied(button) {
  const done = await copy(button.dataset.copy);
  button.dataset.said = done ? "copied" : "copy failed";
  button.addEventListener("blur", () => delete button.dataset.said, { once: true });
  setTimeout(() => delete button.dataset.said, 1500);
}

/** Converts the timestamps in a summary to local time. */
function readable(summary) {
  const time = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/g;
  return prose(summary).replace(time, (at) => clock(at));
}

/** The components of phi, drawn against the thresholds. */
function evidence(answer) {
  const { thresholds: needed, verdict } = answer;
  const holds = !answer.case && verdict?.status === answer.status && verdict.evidence.parts;
  const shown = holds ? verdict.evidence : answer;
  if (!needed) {
    return [];
  }
  const full = Math.max(HEADROOM * needed.phi_dead, shown.phi);
  const part = (value) => `${(100 * Math.min(value, full)) / full}%`;
  const bars = PARTS.map(([key, words]) => {
    const bar = el("i", { class: key, title: `${words}: ${phi(shown.parts[key])}` });
    bar.style.width = part(shown.parts[key]);
    return bar;
  });
  const thresholds = [["suspect", needed.phi_suspect], ["dead", needed.phi_dead]];
  const marks = thresholds.map(([word, at]) => {
    const mark = el("span", { class: "threshold", "data-status": word });
    mark.style.left = part(at);
    return mark;
  });
  const sources = shown.parts.witnesses ? "the verdict and heartbeats" : "heartbeats only";
  const current = answer.case ? "" : ` now, from ${sources}`;
  const when = holds ? ` when this node declared it ${answer.status}` : current;
  return [
    el("p", { class: "figure" }, el("strong", {}, `phi ${phi(shown.phi)}`),
      el("span", { class: "quiet" }, when)),
    el("div", { class: "parts", "aria-hidden": true }, ...bars, ...marks),
    el("p", { class: "quiet parts-legend" }, ...PARTS.map(([key, words]) =>
      el("span", { class: key }, `${words} ${phi(shown.parts[key])}`))),
    el("p", { class: "parts-legend thresholds" }, ...thresholds.map(([word, at]) =>
      el("span", { "data-status": word }, `${word} at ${phi(at)}`))),
    curve(answer.phi_history, needed),
  ].filter(Boolean);
}

/** A chart of phi over time, or null if there are too few samples. */
function curve(samples, needed) {
  if (samples.length < 2) {
    return null;
  }
  const [width, height] = [480, 90];
  const highest = Math.max(...samples.map((sample) => sample.phi));
  const full = Math.max(HEADROOM * needed.phi_dead, highest);
  const times = samples.map((sample) => Date.parse(sample.time));
  const [first, last] = [times[0], times.at(-1)];
  const x = (time) => (last > first ? (width * (time - first)) / (last - first) : 0);
  const y = (value) => height - (height * Math.min(value, full)) / full;
  const points = samples.map(({ phi: value }, at) =>
    `${x(times[at]).toFixed(1)},${y(value).toFixed(1)}`);
  const line = (at, status) => svg("line", { x1: 0, x2: width, y1: y(at), y2: y(at),
    class: "needed", "data-status": status });
  const label = `phi from ${clock(first)} to ${clock(last)}, at most ${phi(highest)}`;
  return el("figure", { class: "curve" },
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": label,
      preserveAspectRatio: "none" },
      line(needed.phi_suspect, "suspect"), line(needed.phi_dead, "dead"),
      svg("polygon", { points: `0,${height} ${points.join(" ")} ${width},${height}` }),
      svg("polyline", { points: points.join(" ") })),
    el("figcaption", {}, el("span", {}, clock(first)), el("span", {}, "phi over time"),
      el("span", {}, clock(last))));
}

function sections(answer, member, events) {
  const report = answer.case ?? answer.verdict?.evidence;
  return [
    facts(answer, member),
    listed("Confirmed by", ["peer", "phi", "failures", "probe loss"], (report?.witnessed_by ?? [])
      .map((it) => [named(it.name), phi(it.decades), `${it.answers} ×`, percent(it.miss_rate)])),
    listed("Reported by", ["peer", "status", "incarnation", "time"], answer.accusers
      .map((it) => [named(it.by), it.status, String(it.incarnation), exactly(it.time)])),
    listed("Refutations", ["status", "proof", "peer", "time"], answer.refutations
      .map((it) => [it.lifted, it.how, named(it.by), exactly(it.time)])),
    listed("Probes", ["time", "type", "sender", "outcome", "RTT"], answer.probes
      .slice(-PROBES_MAX).reverse().map(probe)),
    happened(events.about(answer.name, EVENTS_MAX)),
  ].filter(Boolean);
}

function probe(it) {
  const by = it.asked_by ? `${named(it.observer)} for ${named(it.asked_by)}` : named(it.observer);
  return [exactly(it.sent), it.kind, by, it.outcome, trip(it.rtt_ms)];
}

function named(name) {
  return name === null || name === undefined ? "–" : visible(expanded(name));
}

function facts(answer, member) {
  const { thresholds: needed, heartbeats: beats, allowance, own } = answer;
  const source = SOURCES[answer.rule] ?? answer.rule;
  const rule = answer.rule_time ? `${source}, at ${exactly(answer.rule_time)}` : source;
  const rows = [
    member?.full_name && ["Short name", visible(member.name)],
    ["Source", visible(rule) + (answer.told_by ? `, from ${visible(answer.told_by)}` : "")],
    ["Since", `${exactly(answer.since)} (${answer.since})`],
    ["Address", visible(answer.address ?? "–")],
    ["Generation", `${answer.generation}, incarnation ${answer.incarnation}`],
    answer.link_fault
      && ["Link", `${linkFault(answer.link_fault)}, so lookups prefer other instances`],
    answer.case && ["Suspicion", `${answer.case.phase} since ${exactly(answer.case.began)}`],
    needed && ["Thresholds", `suspect at ${phi(needed.phi_suspect)}; dead at `
      + `${phi(needed.phi_dead)}, of which ${phi(needed.phi_late)} after `
      + seconds(needed.pause_tolerance_ms)],
    allowance && ["Allowance", `${seconds(allowance.silence_ms)} of silence, because `
      + visible(allowance.reason)],
    beats && ["Heartbeats", `last ${exactly(beats.last)}, every ${seconds(beats.mean_ms)} `
      + `(± ${seconds(beats.deviation_ms)})`],
    own && ["This node", ownState(own)],
    member && ["Tags", passage(tagWords(member).join(", ") || "–")],
    member && ["Services", servicesLink(member)],
    member?.maintenance && ["Maintenance",
      passage(`until ${exactly(member.maintenance.until)}: ${member.maintenance.reason}`)],
  ].filter(Boolean);
  return el("dl", { class: "facts" }, ...rows.flatMap(([word, value]) =>
    [el("dt", { "data-key": word }, word), el("dd", { "data-key": word }, value)]));
}

function servicesLink(member) {
  const text = visible(shortened(serviceWords(member).join(", ")));
  return text ? el("a", { href: link("services", null, `member:${member.name}`) }, text) : "–";
}

function ownState(own) {
  const late = own.lateness.at(-1);
  return [
    `local health: ${health(own.local_health)}`,
    `${percent(own.miss_rate)} probe loss`,
    own.isolated ? "isolated" : null,
    late ? `stalled for ${late.ms} ms at ${exactly(late.time)}` : "no stalls",
  ].filter(Boolean).join(", ");
}

/** A titled table, or null if it has no rows. */
function listed(title, heads, rows) {
  if (rows.length === 0) {
    return null;
  }
  const cells = (tag, words) => words.map((word) => el(tag, tag === "th" ? { scope: "col" } : {},
    visible(word)));
  return el("section", { "data-key": title }, el("h3", {}, title),
    el("table", { class: "list" },
      el("thead", {}, el("tr", {}, cells("th", heads))),
      el("tbody", {}, rows.map((row) => el("tr", { "data-key": row.join() }, cells("td", row))))));
}

function happened(entries) {
  if (entries.length === 0) {
    return null;
  }
  const row = ({ key, event }) => el("li", { "data-key": key, "data-kind": event.kind },
    el("time", { datetime: event.time }, clock(event.time)),
    sign(event), el("p", {}, described(event, predicate)));
  return el("section", { "data-key": "events" },
    el("h3", {}, `Last ${counted(entries.length, "event")}`),
    el("ol", { class: "tail" }, entries.map(row)));
}
