// Entry point: connects the API to the views.

import { ApiError, hasToken, read, setToken } from "./api.js";
import { byId, el, setText } from "./dom.js";
import { Events } from "./events.js";
import { length, visible } from "./format.js";
import { followEvents, followTable } from "./live.js";
import { Locks } from "./locks.js";
import { Members } from "./members.js";
import { fullName } from "./names.js";
import { showFacts, showRemarks, warning } from "./node.js";
import { Panel, copied } from "./panel.js";
import { Picture, showAgreement } from "./picture.js";
import { Services } from "./services.js";

/** Maximum suspect members for which suspicion lines are fetched. */
const SUSPECTS_MAX = 6;
/** Maximum names in one screen reader announcement. */
const ANNOUNCED_MAX = 3;
/** Minimum interval between requests for /v1/self. */
const NODE_MS_MIN = 500;
const TICK_MS = 1_000;
/** The command line's default agent address. */
const HTTP_DEFAULT = "http://127.0.0.1:7481";

const COMMANDS = [
  ["members", "--watch"],
  ["explain", "NAME"],
  ["wait", "--converged"],
  ["watch"],
  ["event", "NAME", "PAYLOAD"],
];

const state = { table: null, node: null, nodeAt: 0, lostAt: null, retryAt: 0, heardAt: 0 };
const statuses = new Map();

const open = (name) => panel.open(name);
const picture = new Picture({ ring: byId("ring"), legend: byId("legend"), open });
const events = new Events({ tail: byId("tail"), state: byId("events-state"), open });
const members = new Members({
  scroller: byId("scroller"), table: byId("table"), empty: byId("empty"), shown: byId("shown"),
  open,
});
const services = new Services({ open });
const locks = new Locks();
const panel = new Panel({
  events,
  command,
  opened(name) {
    panel.member = memberOf(name);
    picture.mark(name);
    history.replaceState(null, "", `#${encodeURIComponent(name)}`);
  },
  closed() {
    picture.mark(null);
    history.replaceState(null, "", location.pathname + location.search);
    members.focus();
  },
});

/** A command line, with --http if this node is not at the default address. */
function command(words) {
  const root = new URL(".", document.baseURI).href.replace(/\/$/, "");
  return ["rumord", ...words, ...(root === HTTP_DEFAULT ? [] : ["--http", root])].join(" ");
}

function onTable(table) {
  const first = state.table === null;
  Object.assign(state, { table, heardAt: Date.now() });
  if (state.lostAt !== null || first) {
    state.lostAt = null;
    connection("live");
  }
  announce(table.members, first);
  head(table);
  members.show(table.members);
  services.follow(table);
  locks.follow(table);
  picture.show({ members: table.members });
  panel.member = memberOf(panel.name);
  panel.refresh();
  refreshNode();
  if (first && location.hash.length > 1) {
    openLinked(location.hash.slice(1));
  }
}

function memberOf(name) {
  return state.table?.members.find((member) => member.name === name);
}

/** Opens the member named in the URL fragment. */
function openLinked(text) {
  try {
    const name = decodeURIComponent(text);
    const matches = (member) => fullName(member).toLowerCase() === name.toLowerCase();
    open(state.table.members.find(matches)?.name ?? name);
  } catch {
    // Ignore a malformed fragment.
  }
}

function onLost(error, retryAt) {
  state.lostAt ??= Date.now();
  state.retryAt = retryAt;
  const reason = error instanceof ApiError ? `: ${visible(error.message)}` : "";
  const name = state.table ? visible(state.table.local) : "the node";
  const needsToken = error.needsToken === true;
  const refused = hasToken() ? "The token was refused. " : "";
  const request = `${refused}Enter a token with the scope “read”.`;
  setText(byId("lost-what"), needsToken ? request : `Cannot load data from ${name}${reason}.`);
  connection("lost");
  askForToken(needsToken);
  tick();
}

function askForToken(needed) {
  const appears = needed && byId("sign-in").hidden;
  byId("sign-in").hidden = !needed;
  byId("retry").hidden = byId("lost-age").hidden = needed;
  if (needed) {
    setText(byId("link"), "token needed");
  }
  if (appears) {
    byId("token").focus();
  }
}

function connection(word) {
  document.body.dataset.connection = word;
  setText(byId("link"), word === "lost" ? "connection lost" : word);
  byId("lost").hidden = word !== "lost";
}

/** Updates the page header and title. */
function head({ cluster, local, counts }) {
  setText(byId("cluster"), visible(cluster));
  setText(byId("place"), `viewed from ${visible(local)}`);
  for (const button of byId("counts").children) {
    setText(button.firstElementChild, counts[button.dataset.status].toLocaleString("en"));
    button.classList.toggle("none", counts[button.dataset.status] === 0);
  }
  const troubled = ["suspect", "dead"].filter((status) => counts[status] > 0);
  const short = troubled.map((status) => `${counts[status]} ${status}`).join(", ");
  document.title = `${short ? `${short} – ` : ""}${visible(cluster)} – rumord`;
}

/** Announces status changes to screen readers. */
function announce(list, first) {
  const changed = list.filter(({ name, status }) => statuses.get(name) !== status);
  statuses.clear();
  list.forEach(({ name, status }) => statuses.set(name, status));
  if (!first && changed.length) {
    const names = changed.slice(0, ANNOUNCED_MAX).map(({ name, status }) =>
      `${visible(name)} is ${status}`);
    const rest = changed.length - ANNOUNCED_MAX;
    const more = rest > 0 ? [`and ${rest} more changes`] : [];
    setText(byId("said"), [...names, ...more].join(", "));
  }
}

/** Refreshes the data that is not in the member table. Throttled to one request at a time. */
async function refreshNode() {
  if (state.refreshing) {
    state.refreshAgain = true;
    return;
  }
  state.refreshing = true;
  try {
    const [node, suspicions] = await Promise.all([read("v1/self"), accusers()]);
    const { datagram, stream } = node.unreached_pairs;
    const pairs = datagram + stream > 0 ? (await read("v1/reachability")).pairs : [];
    Object.assign(state, { node, nodeAt: Date.now() });
    picture.show({ pairs, suspicions });
    showNode(pairs);
  } catch {
    // The member table poller reports connection errors.
  }
  setTimeout(() => {
    state.refreshing = false;
    if (state.refreshAgain) {
      state.refreshAgain = false;
      refreshNode();
    }
  }, NODE_MS_MIN);
}

function showNode(pairs) {
  const shown = warning(state.node);
  setText(byId("notice"), shown);
  byId("notice").hidden = shown === "";
  showFacts(state.node, state);
  showRemarks(state.node, pairs);
  showStable();
}

function showStable() {
  const { agree, alive, converged, stable_for_ms: stable } = state.node.agreement;
  const age = state.lostAt === null ? Date.now() - state.nodeAt : 0;
  picture.agree(alive ? agree / alive : 0);
  showAgreement(byId("agreement"), { agree, alive, converged, stable: length(stable + age) });
}

/** Fetches the members that suspect each suspect member. */
async function accusers() {
  const { members: list, local } = state.table;
  const suspects = list.filter((member) => member.status === "suspect").slice(0, SUSPECTS_MAX);
  const lists = await Promise.all(suspects.map(async ({ name }) => {
    const path = `v1/members/${encodeURIComponent(name)}/explain`;
    const answer = await read(path).catch(() => null);
    if (answer === null) {
      return [];
    }
    const told = answer.accusers.map((accuser) => accuser.by);
    const seen = (answer.case?.witnessed_by ?? []).map((witness) => witness.name);
    const own = answer.case && answer.case.phase !== "open" ? [local] : [];
    const all = new Set([...own, ...told, ...seen].filter((by) => by && by !== name));
    return [...all].map((by) => ({ by, of: name }));
  }));
  return lists.flat();
}

/** Updates the displayed ages once a second. */
function tick() {
  members.tick();
  if (state.node && state.lostAt === null) {
    showStable();
    // Convergence can change without a change to the table.
    if (!state.node.agreement.converged) {
      refreshNode();
    }
  }
  if (state.lostAt !== null) {
    const left = Math.max(0, Math.ceil((state.retryAt - Date.now()) / 1000));
    const age = state.heardAt
      ? `The data shown is ${length(Date.now() - state.heardAt)} old. `
      : "";
    setText(byId("lost-age"), `${age}${left ? `Retrying in ${left} s.` : "Retrying."}`);
  }
}

function filterBy(text) {
  const field = byId("filter");
  if (field.value !== text) {
    field.value = text;
  }
  members.filter(text);
  for (const button of byId("counts").children) {
    const pressed = text.split(/\s+/).includes(`status:${button.dataset.status}`);
    button.setAttribute("aria-pressed", pressed);
  }
}

function onKey(event) {
  const typing = event.target.closest("input, textarea");
  if (event.ctrlKey || event.metaKey || event.altKey || byId("help").open) {
    return;
  }
  if (event.key === "Escape") {
    escape(typing);
  } else if (typing) {
    return;
  } else if (event.key === "/") {
    byId("filter").focus();
    byId("filter").select();
    event.preventDefault();
  } else if (event.key === "?") {
    byId("help").showModal();
  } else if (event.key === "t") {
    byId("theme").click();
  }
}

/** Closes the details panel, or else clears the filter. */
function escape(typing) {
  if (panel.name !== null && !typing) {
    panel.close();
  } else if (byId("filter").value) {
    filterBy("");
  } else if (panel.name !== null) {
    panel.close();
  } else if (typing) {
    members.focus();
  }
}

function wire() {
  const retry = followTable({ table: onTable, lost: onLost });
  const reconnect = followEvents({
    events: (list) => events.add(list),
    gap: () => events.gap(),
    state: (word) => events.is(word),
  });
  byId("retry").addEventListener("click", retry);
  byId("sign-in").addEventListener("submit", (event) => {
    event.preventDefault();
    setToken(byId("token").value.trim());
    event.target.reset();
    retry();
    reconnect();
  });
  addEventListener("online", retry);
  byId("filter").addEventListener("input", (event) => filterBy(event.target.value));
  byId("filter").addEventListener("keydown", (event) => {
    if (event.key === "Enter" || event.key === "ArrowDown") {
      members.focus();
      event.preventDefault();
    }
  });
  for (const button of byId("counts").children) {
    const words = `status:${button.dataset.status}`;
    button.addEventListener("click", () =>
      filterBy(byId("filter").value === words ? "" : words));
  }
  byId("help-open").addEventListener("click", () => byId("help").showModal());
  document.addEventListener("keydown", onKey);
  byId("commands").append(...COMMANDS.map((words) => el("button", {
    type: "button", class: "copy", "data-copy": command(words), title: command(words),
    onclick: (event) => copied(event.currentTarget),
  }, `rumord ${words.join(" ")}`)));
  setInterval(tick, TICK_MS);
}

wire();
