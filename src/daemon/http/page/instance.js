// The row of a service instance, which opens to show its checks, tags and meta.

import { endpoint, isDrain, reasonsOf, stateOf } from "./catalog.js";
import { el } from "./dom.js";
import { counted, linkFault, prose, visible } from "./format.js";
import { badge, chips, memberLink, passage } from "./list.js";

/** The member status whose colour and shape each state borrows. */
export const LOOKS = {
  passing: "alive", drained: "left", degraded: "suspect", warning: "suspect", down: "dead",
  critical: "dead",
};

export const instanceKey = ({ member, id }) => `${member} ${id}`;

const stateBadge = (state) => badge(LOOKS[state] ?? "suspect", state);

/** Calls `toggle()` to open or close the row. */
export function instanceRow(instance, site, isOpen, toggle) {
  const { service, id, member, health, tags, routable, checks } = instance;
  const traffic = routable && !instance.avoided ? "receives traffic" : "no traffic";
  const fault = instance.link_fault && `the member's link ${linkFault(instance.link_fault)}`;
  const cause = [...reasonsOf(instance), fault].filter(Boolean).join("; ");
  // The reason of a last resort says that it is offered.
  const effect = instance.last_resort ? "" : ` (${traffic})`;
  // A click on the row opens it too, unless it follows a link or selects text.
  const onclick = ({ target }) => {
    const isPlain = !target.closest("a, details, .opened") && getSelection().isCollapsed;
    if (target.closest("button") || isPlain) {
      toggle();
    }
  };
  return el("li", { "data-key": instanceKey(instance), "data-health": stateOf(instance), onclick },
    stateBadge(stateOf(instance)),
    el("p", {}, el("b", {}, visible(id)),
      id === service ? "" : el("span", { class: "quiet" }, ` ${visible(service)}`),
      " on ", memberLink(member),
      site ? el("span", { class: "quiet" }, ` in ${visible(site)}`) : "", " ", chips(tags)),
    el("code", {}, visible(endpoint(instance))),
    el("button", { type: "button", class: "quiet", "aria-expanded": String(isOpen) },
      checks.length ? counted(checks.length, "check") : "no checks"),
    health === "passing" && !fault ? null
      : el("p", { class: "reason" }, cause ? [passage(cause), effect] : traffic),
    isOpen ? el("div", { class: "opened", "data-key": "opened" },
      checks.map(checkPart), tagsPart(instance), metaPart(instance)) : null);
}

function checkPart(check) {
  const { id, name, instance, kind, status, notes, output } = check;
  const facts = [kind, instance === null && "node check", id !== name && id].filter(Boolean);
  return el("div", { "data-key": id },
    el("p", {}, stateBadge(isDrain(check) ? "drained" : status), " ",
      el("b", {}, visible(name)), " ", el("span", { class: "quiet" }, visible(facts.join(", ")))),
    notes ? el("p", {}, passage(notes)) : null,
    output ? el("pre", {}, prose(output)) : null);
}

/** The row has room for only a few tags. */
function tagsPart({ tags }) {
  return tags.length ? el("p", {}, el("b", {}, "Tags"), " ", tags.map(visible).join(", ")) : null;
}

function metaPart({ meta }) {
  const pairs = Object.entries(meta)
    .flatMap(([key, value]) => [el("dt", {}, visible(key)), el("dd", {}, passage(value))]);
  return pairs.length
    ? el("div", {}, el("b", {}, "Meta"), el("dl", { class: "facts" }, pairs))
    : el("p", { class: "quiet" }, "No meta.");
}
