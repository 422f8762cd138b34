// Live updates of the member table and the event log, and pacing.
//
// The page polls, and uses neither blocking queries nor the event stream. A browser has only six
// connections to a node for all of its windows, so a few windows that held some would take all.

import { request, read } from "./api.js";

/** The pause between requests for the table, and the refresh interval of values such as phi. */
const PACE = { pause: 250, refresh: 2_000 };
/** The pace for tables of more than `LARGE` members. */
const PACE_LARGE = { pause: 500, refresh: 5_000 };
const LARGE = 200;
/** The pause between requests for new events. */
const EVENTS_PAUSE_MS = 500;
/** A repeated task rests for this multiple of its duration, up to a limit. */
const REST_FACTOR = 4;
const REST_MS_MAX = 5_000;
/** Bounds of the exponential retry backoff. */
const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 5_000;
/** The number of past events to load, and the most in one request. */
const PAST = 500;

/**
 * Polls the member table. Calls `table(table)` with each new result and `lost(error, retryAt)` on
 * each failure. Returns a function that retries immediately.
 */
export function followTable({ table, lost }) {
  let known = null;
  const load = async () => {
    // The entity tag does not cover measurements.
    const isFresh = known !== null && performance.now() - known.at < known.refresh;
    const headers = isFresh && known.tag ? { "If-None-Match": known.tag } : {};
    const answer = await request("v1/members", { headers });
    if (answer.ok) {
      const next = await answer.json();
      const pace = next.members.length > LARGE ? PACE_LARGE : PACE;
      known = { ...pace, tag: answer.headers.get("ETag"), at: performance.now() };
      table(next);
    }
    return known.pause;
  };
  return poll(load, (error, retryAt) => {
    // The node may have restarted.
    known = null;
    lost(error, retryAt);
  });
}

/** Polls for events and adds them to the `EventLog`. Returns a function that polls immediately. */
export function followEvents(log) {
  let cursor = null;
  const load = async () => {
    const after = cursor ?? Math.max(0, (await read("v1/events?limit=0")).head - PAST);
    const { events, next, head, reset } = await read(`v1/events?after=${after}&limit=${PAST}`);
    // On the first read, a reset only means that the log is shorter than requested.
    if (reset && cursor !== null) {
      log.gap();
    }
    cursor = next;
    log.is("");
    log.add(events);
    return next < head ? 0 : EVENTS_PAUSE_MS;
  };
  return poll(load, (error) => {
    // The member table poller reports connection errors.
    const isDenied = error.status === 401 || error.status === 403;
    log.is(isDenied ? "" : "reconnecting", isDenied ? error : null);
  });
}

/**
 * Repeats `load`, which returns its next pause in ms. After an error it calls `failed(error,
 * retryAt)` and backs off. Returns a way to end a pause.
 */
function poll(load, failed) {
  const sleep = new Sleep();
  (async () => {
    let retry = RETRY_MS_MIN;
    for (;;) {
      try {
        await sleep.take(await load());
        retry = RETRY_MS_MIN;
      } catch (error) {
        failed(error, Date.now() + retry);
        await sleep.take(retry);
        retry = Math.min(2 * retry, RETRY_MS_MAX);
      }
    }
  })();
  return () => sleep.end();
}

/** Runs `task` over and over, with a rest of at least `pause` ms. Returns a way to end a rest. */
export function repeat(pause, task) {
  const sleep = new Sleep();
  let woken = false;
  (async () => {
    for (;;) {
      const began = performance.now();
      woken = false;
      await task();
      await sleep.take(woken ? 0 : rest(pause, began));
    }
  })();
  return () => {
    woken = true;
    sleep.end();
  };
}

/** Returns a function that schedules `task`. Calls are merged, and runs are `pause` ms apart. */
export function throttled(pause, task) {
  let due = false;
  let notBefore = 0;
  const run = () => {
    const began = performance.now();
    due = false;
    task();
    notBefore = performance.now() + rest(pause, began);
  };
  return () => {
    if (!due) {
      due = true;
      setTimeout(run, notBefore - performance.now());
    }
  };
}

/** The rest after work that started at `began`. Slow work gets a longer one. */
function rest(pause, began) {
  return Math.max(pause, Math.min(REST_MS_MAX, REST_FACTOR * (performance.now() - began)));
}

/** An interruptible sleep. */
class Sleep {
  #wake = () => {};

  take(ms) {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  end() {
    this.#wake();
  }
}
