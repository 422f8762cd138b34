// The local node's details and warnings.

import { byId, el, setText } from "./dom.js";
import { counted, health, length, percent, seconds, visible } from "./format.js";
import { fullName } from "./names.js";

const REMARKS_MAX = 6;

const READINESS = {
  joining: "it has not joined a cluster yet",
  "clock-ahead": "its clock disagrees with the cluster's, so check the system time",
  conflict: "another process has its name",
  leaving: "it is leaving or has left",
  forgotten: "it was removed from the cluster, so restart it or run rumord join",
};

/** Shows the facts about the node. */
export function showFacts(node, shown) {
  const { sealing, detection } = node;
  const { suspicions_raised: raised, suspicions_refuted: refuted } = detection;
  const up = length(node.uptime_ms);
  const deaths = detection.deaths
    ? `${counted(detection.deaths, "death")}, median ${seconds(detection.p50_ms)}`
    : "no deaths declared";
  const mistakes = detection.false_deaths ? `, ${detection.false_deaths} refuted` : "";
  const rows = [
    ["Name", `${visible(fullName(node))} at ${visible(node.advertised ?? node.bound)}`],
    ["State", [node.readiness, node.isolated && "isolated", node.maintenance && "in maintenance",
      `up ${up}`].filter(Boolean).join(", ")],
    ["Local health", `${health(node.local_health)}, ${percent(node.miss_rate)} probe loss`],
    ["Gossip", encryption(sealing)],
    ["Detector", deaths + mistakes],
    ["Suspicions", `${raised} raised, ${refuted} refuted`],
    ["Fingerprint", node.fingerprint],
  ];
  shown.facts ??= rows.map(([word]) => {
    const value = el("dd");
    byId("facts").append(el("dt", {}, word), value);
    return value;
  });
  rows.forEach(([, text], at) => setText(shown.facts[at], text));
  setText(byId("version"), `rumord ${node.version}`);
}

function encryption(sealing) {
  if (sealing.mode === "off") {
    return "not encrypted";
  }
  if (sealing.mode === "accept") {
    return "not encrypted, mode accept";
  }
  const key = sealing.primary ? ` with key ${sealing.primary}` : "";
  return `encrypted${key}${sealing.mode === "require" ? "" : `, mode ${sealing.mode}`}`;
}

/** Lists connectivity problems and members that have not converged. */
export function showRemarks(node, pairs) {
  const laggards = node.agreement.laggard_ages.map(({ name, heard_ms_ago: ago }) => {
    const heard = ago === null ? "no report received" : `last report ${seconds(ago)} ago`;
    return `${visible(name)} is not in sync yet, ${heard}`;
  });
  const ways = pairs.map((pair) => visible(pair.detail));
  const remarks = [...ways, ...laggards];
  const more = remarks.length - REMARKS_MAX;
  const lines = remarks.slice(0, REMARKS_MAX);
  const list = more > 0 ? [...lines, `and ${more.toLocaleString("en")} more`] : lines;
  const held = byId("remarks");
  if (held.dataset.shows !== list.join("\n")) {
    held.dataset.shows = list.join("\n");
    held.replaceChildren(...list.map((line) => el("li", {}, line)));
  }
}

/** The warning banner's text; empty if the node is healthy. */
export function warning(node) {
  const strangers = node.sealing.strangers.length;
  const words = [
    READINESS[node.readiness] && `${node.name} is not ready: ${READINESS[node.readiness]}.`,
    node.isolated && `${node.name} cannot reach any other member, so the statuses shown may be `
      + "wrong. Check this host's network.",
    strangers > 0 && `Gossip from ${counted(strangers, "address", "addresses")} is being rejected `
      + "because the encryption keys differ. Run rumord info for details.",
  ];
  return visible(words.filter(Boolean).join(" "));
}
