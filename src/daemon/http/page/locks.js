// The locks view: the voters, their quorum and the held locks.

import { byId, el, patch, setText, withCode } from "./dom.js";
import { equals, matcher, memberField } from "./filter.js";
import { length, number, visible } from "./format.js";
import { PagedList, badge, memberLink, passage } from "./list.js";
import { expanded } from "./names.js";
import { explanation } from "./problems.js";

const LOCKS_PER_PAGE = 50;
const VOTERS_PER_PAGE = 20;

const FIELDS = {
  name: equals((lock) => [lock.name]),
  member: memberField((lock) => lock.member),
};
const words = (lock) => [lock.name, lock.member, expanded(lock.member), lock.value, lock.token];

const NO_VOTERS = "No member is a voter. To use locks, start three or five agents with --voter "
  + "and run: rumord voters init";

export class Locks {
  #query = "";
  #voters = new PagedList(byId("voters"), VOTERS_PER_PAGE, voterRow);
  #holders = new PagedList(byId("holders"), LOCKS_PER_PAGE, lockRow);

  render({ group, locks, unsupported, loaded, failures, problems }, { query }) {
    const ready = group?.state === "ready";
    const none = unsupported.has("voters") ? "This node does not serve locks." : NO_VOTERS;
    const known = loaded.has("voters") && !failures.has("voters");
    const voters = (group?.voters ?? []).map((voter) => withProblem(voter, problems));
    this.#voters.show(voters, known ? none : "The voters are not known yet.");
    const state = ready ? "quorum" : group?.state.replace("-", " ");
    patch(byId("locks-state"), [group && badge(ready ? "alive" : "dead", state)]);
    const problem = visible(group?.problem ?? failures.get("voters") ?? "");
    patch(byId("locks-problem"), [el("span", {}, withCode(problem))]);
    byId("locks-problem").hidden = problem === "";

    if (query !== this.#query) {
      this.#query = query;
      this.#holders.seek(0);
    }
    const held = (locks ?? []).filter(matcher(query, FIELDS, words));
    this.#holders.show(held, absence(group, locks, known, failures.has("voters")));
    setText(byId("holders-state"), locks ? number(locks.length) : "");
  }
}

/** The message for an empty list of locks. */
function absence(group, locks, known, failed) {
  if (locks?.length) {
    return "No locks match. Press Esc to clear the filter.";
  }
  if (group !== null && group.state !== "ready") {
    return "The holders are unknown without a quorum.";
  }
  if (known && (locks || group === null)) {
    return "No locks are held.";
  }
  return failed ? "The holders cannot be loaded." : "The holders are not known yet.";
}

function withProblem(voter, problems) {
  const own = problems.find((it) => it.kind.startsWith("voter-") && it.members[0] === voter.name);
  return own ? { ...voter, problem: explanation(own) } : voter;
}

function voterRow({ name, id, role, applied, problem }) {
  const working = ["leader", "follower"].includes(role) ? "alive" : "left";
  const impaired = ["unreachable", "failed"].includes(role) ? "dead" : "suspect";
  return el("li", { "data-key": `${name} ${id}` },
    badge(problem ? impaired : working, role),
    el("p", {}, memberLink(name)),
    el("code", {}, `id ${visible(id)}`),
    el("span", { class: "quiet" }, Number.isInteger(applied) ? `applied ${number(applied)}` : ""),
    problem && el("p", { class: "reason" }, withCode(visible(problem))));
}

function lockRow({ name, member, token, value, ttl_ms: ttl }) {
  return el("li", { "data-key": name },
    badge("alive", "held"),
    el("p", {}, el("b", {}, visible(name)), " on ", memberLink(member)),
    el("code", {}, `token ${token}`),
    el("span", { class: "quiet" }, `TTL ${length(ttl)}`),
    value ? el("p", { class: "reason" }, passage(value)) : null);
}
