// Live updates: blocking queries for the member table, server-sent events for the log, and pacing.

import { request, read } from "./api.js";

/** The longest blocking wait, and so the refresh interval of measurements such as phi. */
const WAIT_MS = 2_000;
/** The wait for tables of more than `LARGE` members. */
const WAIT_LARGE_MS = 5_000;
const LARGE = 200;
/** The pause between queries for a small and for a large table. */
const REST_MS = 100;
const REST_LARGE_MS = 500;
/** A repeated task rests for this multiple of its duration, up to a limit. */
const REST_FACTOR = 4;
const REST_MS_MAX = 5_000;
/** Bounds of the exponential retry backoff. */
const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 5_000;
/** The number of past events to load. */
const PAST = 200;
/** The idle timeout of the event stream. The server sends a keep-alive every 10 s. */
const SILENCE_MS_MAX = 25_000;

/**
 * Polls the member table. Calls `table(table)` with each result and `lost(error, retryAt)` on each
 * failure. Returns a function that retries immediately.
 */
export function followTable({ table, lost }) {
  const sleep = new Sleep();
  (async () => {
    let index = 0;
    let wait = WAIT_MS;
    let retry = RETRY_MS_MIN;
    for (;;) {
      const path = `v1/members?index=${index}&wait=${wait}ms`;
      const next = await read(path, { wait: index ? wait : 0 }).catch((error) => {
        lost(error, Date.now() + retry);
        return null;
      });
      if (next === null) {
        await sleep.take(retry);
        // The node may have restarted, so discard the index.
        [index, retry] = [0, Math.min(2 * retry, RETRY_MS_MAX)];
        continue;
      }
      table(next);
      [index, retry] = [next.index, RETRY_MS_MIN];
      const large = next.members.length > LARGE;
      wait = large ? WAIT_LARGE_MS : WAIT_MS;
      await sleep.take(large ? REST_LARGE_MS : REST_MS);
    }
  })();
  return () => sleep.end();
}

/**
 * Streams events into the `EventLog` while the page is visible. Returns a function that reconnects
 * immediately.
 */
export function followEvents(log) {
  const sleep = new Sleep();
  let cursor = null;
  let stop = new AbortController();
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) {
      stop.abort();
    } else {
      sleep.end();
    }
  });
  (async () => {
    let retry = RETRY_MS_MIN;
    for (;;) {
      while (document.hidden) {
        log.is("paused");
        await sleep.take(RETRY_MS_MAX);
      }
      stop = new AbortController();
      try {
        const from = cursor ?? Math.max(0, (await read("v1/events?limit=0")).head - PAST);
        const fresh = cursor === null;
        for await (const pieces of stream(from, stop)) {
          log.is("");
          retry = RETRY_MS_MIN;
          // On the first read, a reset only means that the log is shorter than requested.
          if (pieces.some((piece) => piece.kind === "reset") && !(fresh && cursor === null)) {
            log.gap();
          }
          cursor = pieces.findLast((piece) => piece.id !== null)?.id ?? cursor;
          log.add(pieces.filter((piece) => piece.kind && piece.kind !== "reset")
            .map((piece) => JSON.parse(piece.data)));
        }
        log.is("reconnecting");
      } catch (error) {
        // The member table poller reports connection errors.
        const isDenied = error.status === 401 || error.status === 403;
        log.is(isDenied ? "" : "reconnecting", isDenied ? error : null);
      }
      await sleep.take(retry);
      retry = Math.min(2 * retry, RETRY_MS_MAX);
    }
  })();
  return () => sleep.end();
}

/** Yields batches of `{id, kind, data}` that follow the event id `from`. */
async function* stream(from, stop) {
  const headers = { Accept: "text/event-stream", "Last-Event-ID": String(from) };
  const answer = await streamed(headers, stop);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const silence = setTimeout(() => stop.abort(), SILENCE_MS_MAX);
    const { value, done } = await reader.read().finally(() => clearTimeout(silence));
    if (done) {
      return;
    }
    const blocks = (text + value).split("\n\n");
    text = blocks.pop();
    yield blocks.map(piece);
  }
}

/** Opens the stream, with a timeout for the response headers. */
async function streamed(headers, stop) {
  const silence = setTimeout(() => stop.abort(), SILENCE_MS_MAX);
  try {
    return await request("v1/events", { headers, stop: stop.signal });
  } finally {
    clearTimeout(silence);
  }
}

/** Parses the subset of server-sent events (WHATWG HTML 9.2.6) that the node uses. */
function piece(block) {
  const found = { id: null, kind: null, data: "" };
  for (const line of block.split("\n")) {
    const [, field, value] = /^(id|event|data): ?(.*)$/.exec(line) ?? [];
    if (field === "id") {
      found.id = Number(value);
    } else if (field === "event") {
      found.kind = value;
    } else if (field === "data") {
      found.data += value;
    }
  }
  return found;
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
