// The members view: the status counts, the table and the details of the selected member.

import { withInstances } from "./catalog.js";
import { byId, setText } from "./dom.js";
import { number } from "./format.js";
import { Members } from "./members.js";
import { fullName } from "./names.js";
import { Panel } from "./panel.js";
import { go, link } from "./route.js";
import { showZones, sitesByMember } from "./zones.js";

export class Roster {
  #table = null;
  #catalog = null;
  #all = [];
  #route = { name: null, query: "" };

  constructor(log) {
    this.panel = new Panel(log);
    this.members = new Members({
      scroller: byId("scroller"), table: byId("table"), empty: byId("empty"), shown: byId("shown"),
      open: (name) => go(link("members", name, this.#route.query)),
    });
    byId("panel-close").addEventListener("click", () =>
      go(link("members", null, this.#route.query)));
    for (const button of byId("counts").children) {
      const term = `status:${button.dataset.status}`;
      button.addEventListener("click", () =>
        go(link("members", null, this.#route.query === term ? "" : term)));
    }
  }

  render({ table, catalog }, route) {
    if (table === null) {
      return;
    }
    const changed = table !== this.#table || catalog !== this.#catalog;
    const before = this.#route;
    [this.#table, this.#catalog, this.#route] = [table, catalog, route];
    if (route.query !== before.query) {
      this.members.filter(route.query);
    }
    if (changed) {
      this.#all = catalog ? withInstances(table.members, catalog) : table.members;
      this.members.show(this.#all);
    }
    if (changed || route !== before) {
      showCounts(table.counts, route.query);
      showMemberZones(table.members, route);
      this.#select(route.name, this.#all);
    }
    this.members.tick();
  }

  /** Closes the details without moving the focus, because another view takes over. */
  leave() {
    this.#table = null;
    this.members.mark(null);
    this.panel.close();
  }

  /** Shows the details of the member with this short or full name, or of none. */
  #select(name, members) {
    if (name !== null) {
      const member = members.find((it) => it.name === name)
        ?? members.find((it) => fullName(it).toLowerCase() === name.toLowerCase());
      this.members.mark(member?.name ?? null);
      this.panel.show(member?.name ?? name, member);
    } else if (this.panel.name !== null) {
      this.members.mark(null);
      this.panel.close();
      this.members.focus();
    }
  }
}

function showMemberZones(members, route) {
  const present = members.filter(({ status }) => status !== "left");
  const sites = sitesByMember(present);
  const items = present.map(({ name, status }) =>
    ({ site: sites.get(name), good: status === "alive" }));
  showZones(byId("member-zones"), items, "alive", { ...route, name: null });
}

function showCounts(counts, query) {
  for (const button of byId("counts").children) {
    const { status } = button.dataset;
    setText(button.firstElementChild, number(counts[status]));
    button.classList.toggle("none", counts[status] === 0);
    button.ariaPressed = query.split(/\s+/).includes(`status:${status}`);
  }
}
