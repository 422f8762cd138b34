// A client for the node's HTTP API.

/** The page's base URL, which may have a path prefix behind a proxy. */
const ROOT = new URL("../", import.meta.url);

/** The longest wait for the start of a response, or for its next part. */
const TIMEOUT_MS = 6_000;
/** Smaller clock offsets are ignored, because the Date header has a resolution of one second. */
const SAME_CLOCK_MS = 2_000;

const NOT_MODIFIED = 304;

const TOKEN_KEY = "rumord-token";

let offset = 0;
let token = withStorage((storage) => storage.getItem(TOKEN_KEY));

/** Uses the tab's storage, unless the browser blocks it. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

export function hasToken() {
  return Boolean(token);
}

/** Sends `text` as the bearer token until the tab is closed. */
export function setToken(text) {
  token = text;
  withStorage((storage) => storage.setItem(TOKEN_KEY, text));
}

/** An HTTP error response, or a timeout if `status` is null. */
export class ApiError extends Error {
  constructor(status, detail, challenge) {
    super(detail);
    this.status = status;
    this.needsToken = challenge?.startsWith("Bearer") ?? false;
  }
}

export function address(path) {
  return new URL(path, ROOT);
}

/** The node's current time, in milliseconds since the epoch. */
export function now() {
  return Date.now() + offset;
}

/** Fetches `path`. `wait` extends the timeout. */
export async function request(path, { wait = 0, headers = {} } = {}) {
  const authorization = token ? { Authorization: `Bearer ${token}` } : {};
  const answer = await download(path, { ...headers, ...authorization }, TIMEOUT_MS + wait);
  noteClock(answer.headers.get("Date"));
  if (!answer.ok && answer.status !== NOT_MODIFIED) {
    const challenge = answer.headers.get("WWW-Authenticate");
    throw new ApiError(answer.status, await detail(answer), challenge);
  }
  return answer;
}

/** Fetches a whole response, however slowly it arrives, unless it stalls for `timeout` ms. */
async function download(path, headers, timeout) {
  const stall = new AbortController();
  let timer;
  const restart = () => {
    clearTimeout(timer);
    timer = setTimeout(() => stall.abort(new ApiError(null, "the request timed out")), timeout);
  };
  restart();
  try {
    const answer = await fetch(address(path), { headers, signal: stall.signal, cache: "no-store" });
    await answer.clone().body?.pipeTo(new WritableStream({ write: restart }));
    return answer;
  } finally {
    clearTimeout(timer);
  }
}

export async function read(path, how) {
  return (await request(path, how)).json();
}

async function detail(answer) {
  const problem = await answer.json().catch(() => null);
  return problem?.detail ?? `${answer.status} ${answer.statusText}`;
}

function noteClock(date) {
  const off = Date.parse(date) + 500 - Date.now();
  offset = Math.abs(off) > SAME_CLOCK_MS ? off : 0;
}
