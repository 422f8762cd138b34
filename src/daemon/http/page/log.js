// The events view: failing deliveries, then the event log.

import { byId, el, patch, setText } from "./dom.js";
import { eventRow, eventWords } from "./events.js";
import { matcher } from "./filter.js";
import { clock, counted, visible } from "./format.js";
import { PagedList, badge } from "./list.js";
import { stallProblems } from "./problems.js";

const EVENTS_PER_PAGE = 50;
const DELIVERIES_PER_PAGE = 5;

const FIELDS = {
  kind: ({ event }) => [event.kind],
  member: ({ event }) => [event.member ?? event.origin],
  service: ({ event }) => [event.service],
};

export class LogView {
  #query = "";
  /** The entries shown while paused. */
  #frozen = null;
  #events = new PagedList(byId("tail"), EVENTS_PER_PAGE, eventRow);
  #deliveries = new PagedList(byId("deliveries"), DELIVERIES_PER_PAGE, deliveryRow);

  /** Calls `changed()` when the view needs to be rendered again. */
  constructor(log, changed) {
    this.log = log;
    byId("events-pause").addEventListener("click", ({ currentTarget: button }) => {
      this.#frozen = this.#frozen ? null : log.latest();
      setText(button, this.#frozen ? "Resume" : "Pause");
      changed();
    });
  }

  render({ deliveries, stalls, table }, { query }) {
    const stalled = stallProblems(stalls);
    byId("outbox").hidden = deliveries.length + stalled.length === 0;
    patch(byId("stalls"), stalled.map(({ title, detail }) => el("li", {},
      badge("suspect", "stalled"), el("p", {}, el("b", {}, title)),
      el("p", { class: "reason" }, detail))));
    this.#deliveries.show(deliveries);

    if (query !== this.#query) {
      this.#query = query;
      this.#events.seek(0);
    }
    const entries = this.#frozen ?? this.log.latest();
    const matching = entries.filter(matcher(query, FIELDS, ({ event }) => eventWords(event)));
    const none = entries.length ? "No events match. Press Esc to clear the filter." : "None yet.";
    this.#events.show(matching, table === null ? "" : none);
    setText(byId("events-state"), this.#frozen ? "paused" : this.log.state);
  }
}

function deliveryRow({ id, target, state, attempts, error, due }) {
  const parked = state === "parked";
  return el("li", { "data-key": id },
    badge(parked ? "dead" : "suspect", parked ? "parked" : "retrying"),
    el("p", {}, el("b", {}, visible(target)), due ? ` next attempt at ${clock(due)}` : ""),
    el("code", {}, parked ? `rumord outbox redrive ${id}` : `delivery ${id}`),
    el("span", { class: "quiet" }, counted(attempts, "attempt")),
    error ? el("p", { class: "reason" }, visible(error)) : null);
}
