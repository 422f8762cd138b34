// A client for the node's HTTP API.

/** The page's base URL, which may have a path prefix behind a proxy. */
const ROOT = new URL("../", import.meta.url);

/** The timeout for a non-blocking request. */
const TIMEOUT_MS = 6_000;
/** Smaller clock offsets are ignored, because the Date header has a resolution of one second. */
const SAME_CLOCK_MS = 2_000;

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

/** An HTTP error response. */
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

/** Fetches `path`. `wait` extends the timeout; the abort signal `stop` replaces it. */
export async function request(path, how = {}) {
  const { wait = 0, stop = null } = how;
  let { headers = {} } = how;
  const signal = stop ?? AbortSignal.timeout(TIMEOUT_MS + wait);
  if (token) {
    headers = { ...headers, Authorization: `Bearer ${token}` };
  }
  const answer = await fetch(address(path), { headers, signal, cache: "no-store" });
  noteClock(answer.headers.get("Date"));
  if (!answer.ok) {
    const challenge = answer.headers.get("WWW-Authenticate");
    throw new ApiError(answer.status, await detail(answer), challenge);
  }
  return answer;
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
