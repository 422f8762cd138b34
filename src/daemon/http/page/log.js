// The events view: failing deliveries, then the event log.

import { byId, el, patch, setText } from "./dom.js";
import { eventRow, eventWords } from "./events.js";
import { matcher } from "./filter.js";
import { clock, counted, visible } from "./format.js";
import { History } from "./history.js";
import { PagedList, badge } from "./list.js";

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
    this.history = new History(changed);
    byId("events-pause").addEventListener("click", ({ currentTarget: button }) => {
      this.#frozen = this.#frozen ? null : log.latest();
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
      el("p", { class: "reason" }, visible(detail)))));
    this.#deliveries.show(deliveries);

    if (query !== this.#query) {
      this.#query = query;
      this.#events.seek(0);
    }
    const search = this.history.select(query);
    const entries = search?.entries ?? this.#frozen ?? this.log.latest();
    const words = ({ event }) => eventWords(event);
    const matching = entries.filter(matcher(search?.rest ?? query, FIELDS, words));
    const none = query ? "No events match. Press Esc to clear the filter." : "None yet.";
    byId("events-pause").hidden = byId("events-history").hidden = search !== null;
    this.#events.show(matching, table === null || this.log.denial ? "" : none);
    showDenial(table === null ? null : this.log.denial);
    const state = search?.state ?? (this.#frozen ? "paused" : this.log.state);
    setText(byId("events-state"), visible(state));
  }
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
    error ? el("p", { class: "reason" }, visible(error)) : null);
}
