// The frame around the views: the title, header, tabs, banner, footer and announcements.

import { byId, el, patch, setText, withCode } from "./dom.js";
import { counted, number, prose, visible } from "./format.js";
import { command, copied } from "./panel.js";
import { total } from "./problems.js";

/** Maximum problems in one screen reader announcement. */
const ANNOUNCED_MAX = 3;

const COMMANDS = [
  ["doctor"],
  ["members", "--watch"],
  ["service", "list"],
  ["watch"],
];

export class Frame {
  /** The titles of the problems at the last announcement. */
  #announced = new Set();

  constructor() {
    byId("help-open").addEventListener("click", () => byId("help").showModal());
    byId("commands").append(...COMMANDS.map((words) => el("button", {
      type: "button", class: "copy", "data-copy": command(words), title: command(words),
      onclick: (event) => copied(event.currentTarget),
    }, `rumord ${words.join(" ")}`)));
  }

  render(data, { view }, problems) {
    showTabs(data, view, problems);
    showBanner(view === "overview" ? [] : problems.filter((problem) => problem.view === null));
    this.#announce(problems);
    if (data.node) {
      setText(byId("version"), `rumord ${visible(data.node.version)}`);
    }
    if (data.table) {
      const cluster = visible(data.table.cluster);
      setText(byId("cluster"), cluster);
      setText(byId("place"), `viewed from ${visible(data.table.local)}`);
      const found = problems.length > 0 && counted(total(problems), "problem");
      const trouble = data.lost ? "no current data" : found;
      const title = [trouble, view !== "overview" && view, cluster, "rumord"];
      setText(document.querySelector("title"), title.filter(Boolean).join(" – "));
    }
  }

  /** Tells screen readers of new problems, and of the end of the last one. */
  #announce(problems) {
    const titles = problems.map((problem) => problem.title);
    const fresh = titles.filter((title) => !this.#announced.has(title));
    if (fresh.length > 0) {
      setText(byId("said"), visible(fresh.slice(0, ANNOUNCED_MAX).join(". ")));
    } else if (titles.length === 0 && this.#announced.size > 0) {
      setText(byId("said"), "No problems remain");
    }
    this.#announced = new Set(titles);
  }
}

function showTabs({ table, catalog, group }, current, problems) {
  const counts = {
    members: table?.members.length, services: catalog?.services.length, locks: group?.locks,
  };
  for (const tab of byId("tabs").children) {
    const { view } = tab.dataset;
    const own = problems.filter((problem) => problem.view === view);
    const [count, flag] = tab.children;
    tab.ariaCurrent = view === current ? "page" : null;
    // Beside the mark of a problem, the total would read as the number of failures.
    setText(count, counts[view] && own.length === 0 ? number(counts[view]) : "");
    flag.hidden = own.length === 0;
    if (own.length > 0) {
      flag.dataset.severity = own[0].severity;
      flag.ariaLabel = counted(total(own), "problem");
    }
  }
}

function showBanner(problems) {
  byId("notice").hidden = problems.length === 0;
  patch(byId("notice"), problems.map(({ title, detail }) =>
    el("p", {}, el("strong", {}, `${visible(title)}:`), " ", withCode(prose(detail)))));
}
