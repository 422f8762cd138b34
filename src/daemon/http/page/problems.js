// Prepares the agent's problems for display. Each gets the `view` and `target` link that show
// more, and a `count` that is above 1 if it stands for several.

import { number } from "./format.js";
import { link } from "./route.js";

/** Maximum problems of one kind that are listed individually. */
const LISTED_MAX = 3;

/** The view for the first word of a kind. The node's own problems have none: they affect all. */
const VIEWS = new Map(Object.entries({
  partition: "members", member: "members", path: "members", service: "services",
  lock: "locks", locks: "locks", voter: "locks", events: "events", deliveries: "events",
}));

/** The problems to list, in the agent's order. Their texts are not escaped. */
export function listedProblems({ problems, failures, live }) {
  const kinds = [...new Set(problems.map(({ kind }) => kind))];
  const listed = kinds.flatMap((kind) => limited(problems.filter((it) => it.kind === kind)));
  // Missing data must not pass for good news.
  const missing = [...(live ? failures : [])].map(([source, detail]) => linked({
    kind: "page", severity: "warning", title: `The page cannot load the ${source} data`, detail,
  }));
  return [...listed, ...missing];
}

/** The number of problems, including those that are summarised. */
export function total(problems) {
  return problems.reduce((sum, { count }) => sum + count, 0);
}

/** The cause and the remedy. */
export function explanation({ detail, remedy }) {
  return [detail, remedy].filter(Boolean).join("; ");
}

function limited(problems) {
  const count = problems.length - LISTED_MAX;
  if (count <= 1) {
    return problems.map(linked);
  }
  const { kind, severity } = problems[0];
  const rest = { kind, severity, count, title: `${number(count)} more of the kind ${kind}` };
  return [...problems.slice(0, LISTED_MAX), rest].map(linked);
}

function linked(problem) {
  const { kind, members = [], service } = problem;
  const view = VIEWS.get(kind.split("-")[0]) ?? null;
  const name = { members: members[0], services: service }[view];
  const target = kind === "partition" ? link(view, null, "status:dead") : view && link(view, name);
  return { count: 1, ...problem, detail: explanation(problem), view, target };
}
