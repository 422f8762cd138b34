// Searches the agent's history for the filter of the events view.

import { now, read } from "./api.js";
import { terms } from "./filter.js";
import { repeat } from "./live.js";

/** The terms that the agent evaluates. */
const FIELDS = ["since", "until", "member", "service", "kind"];
/** Maximum entries kept; the oldest are dropped. */
const KEPT_MAX = 5_000;
const POLL_MS = 1_000;

const DAY_MS = 24 * 3600 * 1000;
/** A date, a time of day or both, and an optional offset. */
const MOMENT =
  /^(\d{4}-\d\d-\d\d)?[t ]?(\d\d?:\d\d(?::\d\d(?:\.\d+)?)?)?(?:z|([+-]\d\d):?(\d\d)?)?$/i;

export class History {
  /** Whether a finished search stops looking for new entries. */
  paused = false;
  #search = null;
  #wake = repeat(POLL_MS, () => this.#load(this.#search));

  /** `matcher(text)` returns the predicate for the terms that the agent does not evaluate. */
  constructor(matcher, changed) {
    Object.assign(this, { matcher, changed });
  }

  /** The search for `query`, or null if it has no term for the agent. Entries are newest first. */
  select(query) {
    if (query === this.#search?.query) {
      return this.#search;
    }
    const all = terms(query, FIELDS);
    // The agent would take repeated terms as alternatives.
    const sent = FIELDS.flatMap((name) =>
      all.find(({ field, wanted }) => field === name && wanted) ?? []);
    const rest = all.filter((term) => !sent.includes(term)).map(({ source }) => source);
    this.#search = sent.length === 0 ? null : {
      query, parameters: parameters(sent), matches: this.matcher(rest.join(" ")),
      after: 0, entries: [], isComplete: false, error: null,
    };
    if (this.#search) {
      this.#wake();
    }
    return this.#search;
  }

  async #load(search) {
    if (search === null || (this.paused && search.isComplete)) {
      return;
    }
    try {
      const page = await read(`v1/history?${search.parameters}&after=${search.after}`);
      const key = (event, at) => `history ${event.id ?? `${event.time} ${at}`}`;
      const fresh = page.events.map((event, at) => ({ key: key(event, at), event })).reverse();
      // The notes that follow the cursor are sent again.
      const earlier = search.entries.filter(({ event }) => event.after !== search.after);
      search.entries = [...fresh.filter(search.matches), ...earlier].slice(0, KEPT_MAX);
      search.after = page.next;
      search.isComplete = page.next >= page.head;
      search.error = null;
      if (!search.isComplete) {
        this.#wake();
      }
    } catch (error) {
      search.error = error.message;
    }
    this.changed();
  }
}

/** A few words on the progress and the extent of a search. */
export function searchState({ parameters, entries, isComplete, error }) {
  if (error !== null || !isComplete) {
    return error ?? "searching";
  }
  const extent = entries.length < KEPT_MAX ? "history" : "latest matches only";
  // The list shows local times.
  const hasTime = ["since", "until"].some((name) => MOMENT.test(parameters.get(name)));
  return hasTime && new Date().getTimezoneOffset() ? `${extent}; filters default to UTC` : extent;
}

/**
 * The query for the `sent` terms. The API takes no time of day, so that gets a date as in `rumord
 * history`: its last occurrence, except that `until` is the first one after a fixed `since`.
 */
function parameters(sent) {
  const query = new URLSearchParams(sent.map(({ field, value }) => [field, value]));
  const addDate = (name, latest) => {
    const { time, hasDate } = moment(query.get(name));
    if (!hasDate && !Number.isNaN(time)) {
      const days = Math.floor((latest - time) / DAY_MS);
      query.set(name, new Date(time + days * DAY_MS).toISOString());
    }
  };
  addDate("since", now());
  const start = moment(query.get("since")).time;
  addDate("until", Number.isNaN(start) ? now() : start + DAY_MS - 1_000);
  return query;
}

/** Parses a `MOMENT`, by default in UTC and on the first day of 1970. Other text has a NaN time. */
function moment(text) {
  const [, date, clock, hours = "+00", minutes = "00"] = MOMENT.exec(text) ?? [];
  const padded = (clock ?? "00:00").replace(/^\d:/, "0$&");
  const time = Date.parse(`${date ?? "1970-01-01"}T${padded}${hours}:${minutes}`);
  return { time: date || clock ? time : NaN, hasDate: date !== undefined };
}
