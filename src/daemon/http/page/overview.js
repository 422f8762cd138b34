// The overview: what is wrong, then the diagram, the services and the latest events.

import { byId, el, patch, setText, withCode } from "./dom.js";
import { eventRow, isRoutine } from "./events.js";
import { counted, length, number, prose, visible } from "./format.js";
import { showFacts, showRemarks } from "./node.js";
import { Picture, showAgreement } from "./picture.js";
import { total } from "./problems.js";
import { go, link } from "./route.js";
import { serviceRow } from "./services.js";
import { isLoaded } from "./sources.js";

const SERVICES_MAX = 5;
const EVENTS_MAX = 7;

export class Overview {
  #drawn = {};
  #picture = new Picture({
    ring: byId("ring"), legend: byId("legend"), open: (name) => go(link("members", name)),
  });

  constructor(log) {
    this.log = log;
  }

  render(data, route, problems) {
    const [state, title, detail] = verdict(data, problems);
    byId("verdict").dataset.severity = state;
    setText(byId("verdict-title"), title);
    setText(byId("verdict-detail"), detail);
    patch(byId("problems"), problems.map(problemRow));

    const services = data.catalog?.services ?? [];
    byId("summary").hidden = services.length === 0;
    setText(byId("summary-all"), `All ${counted(services.length, "service")}`);
    patch(byId("summary-list"), services.slice(0, SERVICES_MAX).map((it) => serviceRow(it)));
    const notable = this.log.latest().filter(({ event }) => !isRoutine(event));
    patch(byId("latest"), notable.slice(0, EVENTS_MAX).map(eventRow));
    const none = this.log.denial ? "Events need a token here." : "Nothing notable.";
    setText(byId("latest-none"), none);
    byId("latest-none").hidden = notable.length > 0 || data.table === null;
    this.#draw(data);
    if (data.node) {
      this.#showNode(data);
    }
  }

  #draw({ table, pairs, suspicions }) {
    if (table && (table !== this.#drawn.table || pairs !== this.#drawn.pairs)) {
      this.#drawn = { table, pairs };
      this.#picture.show({ members: table.members, pairs, suspicions });
      setText(byId("members-all"), `All ${counted(table.members.length, "member")}`);
    }
  }

  #showNode({ node, nodeAt, live }) {
    const { agree, alive, converged, stable_for_ms: stable } = node.agreement;
    const age = live ? Date.now() - nodeAt : 0;
    this.#picture.agree(alive ? agree / alive : 0);
    showAgreement(byId("agreement"), { agree, alive, converged, stable: length(stable + age) });
    showFacts(node);
    showRemarks(node);
  }
}

/** The severity, title and detail of the headline. */
function verdict(data, problems) {
  if (data.lost) {
    return ["unknown", "No current data", data.table ? "This is the last known state." : ""];
  }
  if (problems.length > 0) {
    return [problems[0].severity, counted(total(problems), "problem"), standing(data)];
  }
  return isLoaded(data) ? ["none", "All is well", standing(data)] : ["unknown", "Checking…", ""];
}

/** One sentence about what works. */
function standing({ table, catalog, group }) {
  const share = (some, all, noun) =>
    (some === all ? counted(all, noun) : `${number(some)} of ${counted(all, noun)}`);
  const present = table.members.filter((member) => member.status !== "left");
  const planned = present.filter((member) => member.maintenance).length;
  const services = catalog?.services ?? [];
  const available = services.filter((service) => service.healthy > 0).length;
  return [
    `${share(table.counts.alive, present.length, "member")} alive`,
    planned > 0 && `${number(planned)} in maintenance`,
    services.length > 0 && `${share(available, services.length, "service")} available`,
    group?.state === "ready" && `${counted(group.locks ?? 0, "lock")} held`,
  ].filter(Boolean).join(" · ");
}

function problemRow({ severity, title, detail, target }) {
  return el("li", { "data-key": title, "data-severity": severity },
    el(target ? "a" : "div", { href: target },
      el("span", { class: "unseen" }, `${severity}: `),
      el("b", {}, visible(title)), " ",
      el("span", { class: "quiet" }, withCode(prose(detail)))));
}
