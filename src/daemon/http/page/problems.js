// Finds what is wrong. A problem has a `severity`, `title` and `detail`, and the `view` and
// `target` link that show more. Its `count` is above 1 if it stands for several.

import { clock, counted, number, phi } from "./format.js";
import { fullName } from "./names.js";
import { link } from "./route.js";

/** Maximum problems of one kind that are listed individually. */
const LISTED_MAX = 3;
/** The clock offset, in seconds, from which the agent warns. */
const SKEW_MIN = 10;

/** The title for each check of /readyz. Null if another problem or the diagram covers it. */
const CONDITIONS = {
  join: "This node has not joined a cluster",
  clock: "This node's clock disagrees with the cluster's",
  name: "Another process has this node's name",
  serving: "This node is leaving",
  membership: "This node was removed from the cluster",
  cluster: "This node is reconnecting",
  contact: "This node is isolated, so the statuses shown may be wrong",
  network: "This node was evicted for packet loss",
  store: "This node cannot write its data directory",
  agreement: null,
  reachability: null,
};

const GROUP_STATES = {
  "no-quorum": ["critical", "The lock voters have no quorum"],
  conflict: ["critical", "The lock voters belong to different groups"],
  recovering: ["warning", "The lock voters are recovering"],
  "no-group": ["warning", "The lock voters have not formed a group"],
};

const VOTER_ROLES = {
  unreachable: "it does not answer; start it, or run rumord voters replace if its data is gone",
  failed: "it has stopped voting after an error; see its log, repair its disk and restart it",
};

/** Every problem, critical ones first. Titles and details are not escaped. */
export function findProblems(data) {
  const all = [ofNode, ofServices, ofLocks, ofMembers, ofPaths, ofEvents, ofSources]
    .flatMap((find) => find(data)).filter(Boolean);
  return ["critical", "warning"].flatMap((level) => all.filter((it) => it.severity === level));
}

/** The number of problems, including those that are summarised. */
export function total(problems) {
  return problems.reduce((sum, { count }) => sum + count, 0);
}

function problem(severity, title, detail, view = null, name = null, query = "") {
  return { severity, title, detail, view, target: view && link(view, name, query), count: 1 };
}

/** Describes the first few `items`, and has `rest(count)` summarise the others. */
function limited(items, describe, rest) {
  const listed = items.slice(0, items.length > LISTED_MAX + 1 ? LISTED_MAX : LISTED_MAX + 1);
  const count = items.length - listed.length;
  return [...listed.map(describe), count > 0 && { ...rest(number(count)), count }];
}

/** The problems of the node that serves the page. They have no view, because they affect all. */
function ofNode({ node, conditions }) {
  const failed = conditions.filter(({ check }) => CONDITIONS[check] !== null)
    .map(({ check, detail }) => problem("critical",
      CONDITIONS[check] ?? `This node fails the check “${check}”`,
      detail.replace(/ \(does not affect readiness.*\)$/, "")));
  const strangers = node?.sealing.strangers.length ?? 0;
  const skew = node?.clock_skew_s ?? 0;
  return [
    ...failed,
    strangers > 0 && problem("warning",
      `Gossip from ${counted(strangers, "address", "addresses")} is being rejected`,
      "the encryption keys differ; run rumord info for details"),
    Math.abs(skew) >= SKEW_MIN && problem("warning",
      `This node's clock is ${Math.abs(skew)} s off the cluster's`, "synchronise it with NTP"),
  ];
}

/** An instance in its member's maintenance window is expected to be out of service. */
function ofServices({ catalog, table }) {
  const services = catalog?.services ?? [];
  const planned = new Set(table?.members.filter((it) => it.maintenance).map((it) => it.name));
  const fails = (instance) => instance.health !== "passing" && !planned.has(instance.member);
  const cause = ({ id, member, reason }) => `${id} on ${member}: ${reason}`;
  const down = ({ name, instances }) => problem("critical", `${name} has no healthy instance`,
    cause(instances[0]), "services", name);
  const degraded = ({ name, instances, healthy }) => {
    const affected = instances.filter(fails);
    const warned = affected.filter((instance) => instance.routable).length;
    const failing = affected.length - warned;
    const what = [
      failing > 0 && counted(failing, "failing instance"),
      warned > 0 && `${failing ? number(warned) : counted(warned, "instance")} with a warning`,
    ].filter(Boolean).join(" and ");
    const counts = `${number(healthy)} of ${number(instances.length)} healthy`;
    return problem("warning", `${name} has ${what}`, `${counts}; ${cause(affected[0])}`,
      "services", name);
  };
  return [
    ...limited(services.filter(({ state }) => state === "down"), down, (count) =>
      problem("critical", `${count} more services have no healthy instance`, "", "services")),
    ...limited(services.filter((it) => it.state === "degraded" && it.instances.some(fails)),
      degraded, (count) =>
        problem("warning", `${count} more services are degraded`, "", "services")),
  ];
}

/** A voter's problem, or null. */
export function voterProblem(voter) {
  return voter.problem ?? VOTER_ROLES[voter.role] ?? null;
}

function ofLocks({ group }) {
  if (group === null) {
    return [];
  }
  const [severity, title] = GROUP_STATES[group.state] ?? ["critical", "Locks are unavailable"];
  const impaired = (voter) => {
    const state = voter.role === "unreachable" ? "is unreachable" : "has a problem";
    return problem("warning", `Lock voter ${voter.name} ${state}`, voterProblem(voter), "locks");
  };
  return [
    group.state !== "ready" && problem(severity, title, group.problem ?? "", "locks"),
    group.changing && problem("warning", "A change of the lock voters is unfinished",
      "if this lasts, repeat rumord voters replace or set", "locks"),
    ...limited(group.voters.filter(voterProblem), impaired, (count) =>
      problem("warning", `${count} more lock voters have problems`, "", "locks")),
  ];
}

/** A member in a maintenance window is expected to be away. */
function ofMembers({ table }) {
  return [["dead", "critical"], ["suspect", "warning"]].flatMap(([status, severity]) => {
    const members = (table?.members ?? []).filter((it) => it.status === status && !it.maintenance);
    const describe = (member) => {
      const detail = [
        `since ${clock(member.since)}`,
        status === "suspect" && `phi ${phi(member.phi)}`,
        member.address && `at ${member.address}`,
        member.isolated_verdict && "unconfirmed",
      ].filter(Boolean).join(", ");
      return problem(severity, `${fullName(member)} is ${status}`, detail, "members", member.name);
    };
    return limited(members, describe, (count) => problem(severity,
      `${count} more members are ${status}`, "", "members", null, `status:${status}`));
  });
}

function ofPaths({ pairs }) {
  const describe = ({ observer, subject, detail }) =>
    problem("warning", `${observer} cannot fully reach ${subject}`, detail, "members", subject);
  return limited(pairs, describe, (count) => problem("warning",
    `${count} more paths are broken`, "rumord reachability lists them", "members"));
}

function ofEvents({ stalls, deliveries, moreDeliveries }) {
  const failed = (state, what) => {
    const calls = deliveries.filter((call) => call.state === state);
    const more = moreDeliveries && deliveries.at(-1).state === state ? "At least " : "";
    const subject = counted(calls.length, "handler delivery is", "handler deliveries are");
    return calls.length > 0 && problem("warning", `${more}${subject} ${what}`,
      [calls[0].target, calls[0].error].filter(Boolean).join(": "), "events");
  };
  return [
    ...stallProblems(stalls),
    failed("parked", "parked"),
    failed("waiting", "being retried"),
  ];
}

export function stallProblems({ delivery, fetch }) {
  const remedy = "rumord doctor names them";
  return [
    delivery > 0 && problem("warning",
      `Event delivery to ${counted(delivery, "member")} is stalled`,
      `some alive members do not acknowledge this node's events; ${remedy}`, "events"),
    fetch > 0 && problem("warning", `Events from ${counted(fetch, "member")} cannot be fetched`,
      `later events of those members wait for them; ${remedy}`, "events"),
  ].filter(Boolean);
}

/** Missing data must not pass for good news. */
function ofSources({ failures, live }) {
  return [...(live ? failures : [])].map(([source, message]) =>
    problem("warning", `The page cannot load the ${source} data`, message));
}
