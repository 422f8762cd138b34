// Loads everything except the member table and the event log.

import { read } from "./api.js";
import { catalog } from "./catalog.js";
import { repeat } from "./live.js";

/** Maximum suspect members for which suspicion lines are fetched. */
const SUSPECTS_MAX = 6;
/** Maximum deliveries loaded. The agent lists parked ones first. */
const DELIVERIES_MAX = 100;

/** Each source's loader, which returns the fields that it changes, and its pause in ms. */
const SOURCES = {
  node: [loadNode, 500],
  services: [loadServices, 500],
  voters: [loadVoters, 2_000],
  problems: [loadProblems, 1_000],
  outbox: [loadDeliveries, 5_000],
};
/** The sources that an embedded node lacks. */
const OPTIONAL = ["voters", "outbox"];

/** The page's data. Values are replaced, never modified, so views may compare identities. */
export function emptyData() {
  return {
    live: false, lost: false, table: null, node: null, pairs: [], suspicions: [], catalog: null,
    group: null, wantsLocks: false, locks: null, problems: [], deliveries: [],
    loaded: new Set(), unsupported: new Set(), failures: new Map(),
  };
}

/** Marks every source as not loaded, because the node may have restarted. */
export function forgetResults(data) {
  Object.assign(data, { catalogIndex: null, loaded: new Set(), failures: new Map() });
  data.unsupported.forEach((name) => data.loaded.add(name));
}

/** Whether every source has been tried. */
export function isLoaded({ loaded }) {
  return loaded.size === Object.keys(SOURCES).length;
}

/** Keeps `data` current while it is `live`. Returns a function that reloads immediately. */
export function followSources(data, changed) {
  const follow = ([name, [load, pause]]) => repeat(pause, async () => {
    if (!data.live || data.unsupported.has(name)) {
      return;
    }
    try {
      const fields = await load(data);
      // Null means that the data is current, which also ends an earlier failure.
      if (fields === null && !data.failures.has(name)) {
        return;
      }
      Object.assign(data, fields);
      data.failures.delete(name);
    } catch (error) {
      if (error.status === 404 && OPTIONAL.includes(name)) {
        data.unsupported.add(name);
      } else {
        data.failures.set(name, error.message);
      }
    }
    data.loaded.add(name);
    changed();
  });
  const wakers = Object.entries(SOURCES).map(follow);
  return () => wakers.forEach((wake) => wake());
}

async function loadNode({ table, nodeTable, node: known }) {
  // Convergence can change without a change to the table.
  if (table === nodeTable && known.agreement.converged) {
    return null;
  }
  const [node, suspicions] = await Promise.all([read("v1/self"), accusers(table)]);
  const { datagram, stream } = node.unreached_pairs;
  const pairs = datagram + stream > 0 ? (await read("v1/reachability")).pairs : [];
  return { node, nodeAt: Date.now(), nodeTable: table, pairs, suspicions };
}

/** Fetches the members that suspect each suspect member. */
async function accusers({ members, local }) {
  const suspects = members.filter((member) => member.status === "suspect").slice(0, SUSPECTS_MAX);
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

/** An incomplete catalog can become complete without a change to the table. */
async function loadServices({ table, problems, catalogIndex, catalogOutages, catalog: known }) {
  const outages = problems.filter(({ kind }) => kind === "service-down");
  const listed = JSON.stringify(outages);
  if (table.index === catalogIndex && listed === catalogOutages && known.complete) {
    return null;
  }
  const answer = await read("v1/services");
  return { catalog: catalog(answer, outages), catalogIndex: answer.index, catalogOutages: listed };
}

/** Listing the locks takes a round among the voters, so only their view asks for it. */
async function loadVoters(data) {
  if (!data.table.members.some((member) => member.attributes?.["_rumord.voter"])) {
    return { group: null, locks: null };
  }
  const group = await read("v1/voters");
  // Keep the group even if the list fails.
  Object.assign(data, { group, locks: group.state === "ready" ? data.locks : null });
  const listed = data.wantsLocks && group.state === "ready";
  return { locks: listed ? (await read("v1/locks")).locks : null };
}

/** The agent waits for its lock voters before it answers. */
async function loadProblems() {
  return { problems: (await read("v1/problems", { wait: 9_000 })).problems };
}

/** The deliveries to handlers and webhooks that have failed at least once. */
async function loadDeliveries() {
  const { calls } = await read(`v1/outbox?limit=${DELIVERIES_MAX}`).catch((error) => {
    // The events view explains a refusal, which is no problem of the cluster.
    if (error.status === 401 || error.status === 403) {
      return { calls: [] };
    }
    throw error;
  });
  return { deliveries: calls.filter((call) => call.state === "parked" || call.attempts > 0) };
}
