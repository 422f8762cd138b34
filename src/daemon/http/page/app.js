// Entry point: connects the API to the views. Only the visible view is rendered.

import { Connection } from "./connection.js";
import { EventLog } from "./events.js";
import { Frame } from "./frame.js";
import { followEvents, followTable, throttled } from "./live.js";
import { Locks } from "./locks.js";
import { LogView } from "./log.js";
import { learnFullNames } from "./names.js";
import { Navigation } from "./navigation.js";
import { Overview } from "./overview.js";
import { listedProblems } from "./problems.js";
import { Roster } from "./roster.js";
import { Services } from "./services.js";
import { emptyData, followSources, forgetResults } from "./sources.js";

/** The minimum interval between renderings that new data causes. */
const RENDER_MS_MIN = 150;
/** The interval at which displayed ages are updated. */
const TICK_MS = 1_000;

const data = emptyData();
const changed = throttled(RENDER_MS_MIN, render);
const log = new EventLog(changed);
const frame = new Frame();
const views = {
  overview: new Overview(log),
  members: new Roster(log),
  services: new Services(),
  events: new LogView(log, render),
  locks: new Locks(),
};
const navigation = new Navigation(onMove);
const reload = followSources(data, changed);
const retry = followTable({ table: onTable, lost: onLost });
const reconnect = followEvents(log);
const connection = new Connection(() => {
  retry();
  reconnect();
});

function render() {
  const { route } = navigation;
  const problems = listedProblems(data);
  frame.render(data, route, problems);
  views[route.view].render(data, route, problems);
}

function onMove(previous) {
  const { view } = navigation.route;
  if (view !== previous.view) {
    views[previous.view].leave?.();
    data.wantsLocks = view === "locks";
    reload();
  }
  render();
}

function onTable(table) {
  const resumed = !data.live;
  Object.assign(data, { table, live: true, lost: false });
  learnFullNames(table.members);
  connection.live();
  if (resumed) {
    forgetResults(data);
    reload();
  }
  changed();
}

function onLost(error, retryAt) {
  Object.assign(data, { live: false, lost: true });
  connection.lost(error, retryAt, data.table?.local);
  changed();
}

data.wantsLocks = navigation.route.view === "locks";
render();
setInterval(() => {
  connection.tick();
  changed();
}, TICK_MS);
