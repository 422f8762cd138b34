// The local node's details.

import { byId, el, patch } from "./dom.js";
import { counted, health, length, number, percent, seconds, visible } from "./format.js";
import { fullName } from "./names.js";

const REMARKS_MAX = 3;

/** Shows the facts about the node. */
export function showFacts(node) {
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
  patch(byId("facts"), rows.flatMap(([word, text]) => [el("dt", {}, word), el("dd", {}, text)]));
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

/** Lists the members that have not converged. */
export function showRemarks(node) {
  const laggards = node.agreement.laggard_ages;
  const lines = laggards.slice(0, REMARKS_MAX).map(({ name, heard_ms_ago: ago }) => {
    const heard = ago === null ? "no report received" : `last report ${seconds(ago)} ago`;
    return `${visible(name)} is not in sync yet, ${heard}`;
  });
  const more = laggards.length - REMARKS_MAX;
  const list = more > 0 ? [...lines, `and ${number(more)} more`] : lines;
  patch(byId("remarks"), list.map((line) => el("li", {}, line)));
}
