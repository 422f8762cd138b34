// The events view: failing deliveries, then the event log.

import { byId, el, patch, setText } from "./dom.js";
import { eventRow, eventWords } from "./events.js";
import { anyOf, equals, matcher, memberField } from "./filter.js";
import { clock, counted, prose, visible } from "./format.js";
import { History, searchState } from "./history.js";
import { PagedList, badge, passage } from "./list.js";
import { link } from "./route.js";

const EVENTS_PER_PAGE = 50;
const DELIVERIES_PER_PAGE = 5;

/** The fields for negated and repeated terms. The agent evaluates the others. */
const FIELDS = {
  kind: anyOf(({ event }) => [event.kind]),
  member: memberField(({ event }) => event.member ?? event.origin),
  service: equals(({ event }) => [event.service]),
};

const entryMatcher = (text) => matcher(text, FIELDS, ({ event }) => eventWords(event));

export class LogView {
  #query = "";
  /** The entries shown while paused. */
  #frozen = null;
  #events = new PagedList(byId("tail"), EVENTS_PER_PAGE, eventRow);
  #deliveries = new PagedList(byId("deliveries"), DELIVERIES_PER_PAGE, deliveryRow);

  /** Calls `changed()` when the view needs to be rendered again. */
  constructor(log, changed) {
    this.log = log;
    this.history = new History(entryMatcher, changed);
    byId("events-pause").addEventListener("click", ({ currentTarget: button }) => {
      this.#frozen = this.#frozen ? null : log.latest();
      this.history.paused = this.#frozen !== null;
      setText(button, this.#frozen ? "Resume" : "Pause");
      changed();
    });
  }

  leave() {
    this.history.select("");
  }

  render({ deliveries, table }, { query }, problems) {
    const stalled = problems.filter(({ kind }) => kind === "events-stalled");
    byId("outbox").hidden = deliveries.length + stalled.length === 0;
    patch(byId("stalls"), stalled.map(({ title, detail }) => el("li", {},
      badge("suspect", "stalled"), el("p", {}, el("b", {}, visible(title))),
      el("p", { class: "reason" }, prose(detail)))));
    this.#deliveries.show(deliveries);

    if (query !== this.#query) {
      this.#query = query;
      this.#events.seek(0);
    }
    const search = this.history.select(query);
    const entries = search?.entries
      ?? (this.#frozen ?? this.log.latest()).filter(entryMatcher(query));
    const isReadable = table !== null && !this.log.denial;
    this.#events.show(entries, isReadable ? absence(query, search) : "");
    byId("events-history").hidden = search !== null;
    byId("events-partial").hidden = !isReadable || query === "" || search !== null;
    byId("events-search").href = link("events", null, `${query} since:1970-01-01`);
    showDenial(table === null ? null : this.log.denial);
    const states = [search ? searchState(search) : this.log.state, this.#frozen && "paused"];
    setText(byId("events-state"), visible(states.filter(Boolean).join(", ")));
  }
}

/** The message for an empty list of events. */
function absence(query, search) {
  if (search?.error) {
    return "The history cannot be searched.";
  }
  if (search && !search.isComplete) {
    return "Searching…";
  }
  return query ? "No events match. Press Esc to clear the filter." : "None yet.";
}

function showDenial(denial) {
  byId("events-denied").hidden = denial === null;
  byId("events-sign-in").hidden = !denial?.needsToken;
  setText(byId("events-denial"), denial?.needsToken
    ? "Events and deliveries need a token with the scope “read”."
    : visible(`Not shown: ${denial?.message}.`));
}

function deliveryRow({ id, target, state, attempts, error, due }) {
  const parked = state === "parked";
  return el("li", { "data-key": id },
    badge(parked ? "dead" : "suspect", parked ? "parked" : "retrying"),
    el("p", {}, el("b", {}, visible(target)), due ? ` next attempt at ${clock(due)}` : ""),
    el("code", {}, parked ? `rumord outbox redrive ${id}` : `delivery ${id}`),
    el("span", { class: "quiet" }, counted(attempts, "attempt")),
    error ? el("p", { class: "reason" }, passage(error)) : null);
}
