// Searches the agent's history for the filter of the events view.

import { read } from "./api.js";
import { conditions } from "./filter.js";
import { repeat } from "./live.js";

/** The terms that the agent evaluates. */
const FIELDS = ["since", "until", "member", "service", "kind"];
/** Maximum entries kept; the oldest are dropped. */
const KEPT_MAX = 5_000;
const POLL_MS = 2_000;

export class History {
  #search = null;
  #wake = repeat(POLL_MS, () => this.#load(this.#search));

  constructor(changed) {
    this.changed = changed;
  }

  /**
   * The search for `query`, or null unless that names a time. Its `entries` are newest first, and
   * `rest` holds the terms that they still have to match.
   */
  select(query) {
    const terms = query.match(/(?:"[^"]*"?|\S)+/g) ?? [];
    const parsed = (term) => conditions(term, FIELDS).filter((it) => it.field && it.wanted);
    const sent = new URLSearchParams(terms.flatMap(parsed).map((it) => [it.field, it.value]));
    if (!sent.has("since") && !sent.has("until")) {
      this.#search = null;
      return null;
    }
    if (this.#search?.parameters !== String(sent)) {
      this.#search = { parameters: String(sent), after: 0, entries: [], state: "searching" };
      this.#wake();
    }
    return { ...this.#search, rest: terms.filter((term) => !parsed(term).length).join(" ") };
  }

  async #load(search) {
    if (search === null) {
      return;
    }
    try {
      const page = await read(`v1/history?${search.parameters}&after=${search.after}`);
      const key = (event, at) => event.id ?? `${event.time} ${at}`;
      const fresh = page.events.map((event, at) => ({ key: key(event, at), event })).reverse();
      // The notes that follow the cursor are sent again.
      const earlier = search.entries.filter(({ event }) => event.after !== search.after);
      search.entries = [...fresh, ...earlier].slice(0, KEPT_MAX);
      search.after = page.next;
      search.state = search.entries.length < KEPT_MAX ? "history" : "latest matches only";
      if (page.next < page.head) {
        search.state = "searching";
        this.#wake();
      }
    } catch (error) {
      search.state = error.message;
    }
    this.changed();
  }
}
