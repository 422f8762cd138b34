// The page's address: `#/VIEW/NAME?q=FILTER`, where the name and the filter are optional.

export const VIEWS = ["overview", "members", "services", "events", "locks"];

/** The link to a view, with the member or service `name` selected and the filter `query`. */
export function link(view, name = null, query = "") {
  const selection = name === null ? "" : `/${encode(name)}`;
  return `#/${view}${selection}${query ? `?q=${encode(query)}` : ""}`;
}

/** The current `{view, name, query}`. A bare `#NAME` is short for `#/members/NAME`. */
export function currentRoute() {
  const fragment = location.hash.slice(1);
  if (fragment !== "" && !fragment.startsWith("/")) {
    return { view: "members", name: decode(fragment), query: "" };
  }
  const [, view, name, query] = /^\/([a-z]+)(?:\/([^?]*))?(?:\?q=(.*))?$/.exec(fragment) ?? [];
  if (!VIEWS.includes(view)) {
    return { view: "overview", name: null, query: "" };
  }
  return { view, name: name ? decode(name) : null, query: decode(query ?? "") };
}

/** Follows a link, adding a history entry. */
export function go(target) {
  location.hash = target;
}

function encode(text) {
  return encodeURIComponent(text.toWellFormed()).replaceAll("%3A", ":");
}

/** A malformed escape is taken literally. */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
