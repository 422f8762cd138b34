// The services card: every instance with its health, failing ones first.

import { read } from "./api.js";
import { byId, el, setText } from "./dom.js";
import { visible } from "./format.js";

const ROWS_MAX = 200;
/** Minimum interval between requests. */
const PAUSE_MS = 500;
const ORDER = ["critical", "warning", "passing"];

export class Services {
  #instances = [];
  #shownIndex = null;
  #wantedIndex = null;
  #loading = false;

  constructor({ open }) {
    this.open = open;
    byId("services-filter").addEventListener("input", () => this.#render());
  }

  /** Reloads the instances if the member table has changed. */
  follow({ index, members }) {
    if (this.#instances.length || members.some((one) => one.services.length || one.attributes)) {
      this.#wantedIndex = index;
      this.#load();
    }
  }

  async #load() {
    const index = this.#wantedIndex;
    if (this.#loading || index === this.#shownIndex) {
      return;
    }
    this.#loading = true;
    // The member table poller reports connection errors, and its next table causes a retry.
    const answer = await read("v1/services").catch(() => null);
    if (answer === null) {
      this.#loading = false;
      return;
    }
    const rank = (instance) => ORDER.indexOf(instance.health);
    this.#instances = answer.instances.sort((a, b) => rank(a) - rank(b));
    this.#shownIndex = index;
    this.#render();
    setTimeout(() => {
      this.#loading = false;
      this.#load();
    }, PAUSE_MS);
  }

  #render() {
    const all = this.#instances;
    const terms = byId("services-filter").value.toLowerCase().split(/\s+/);
    const shown = all.filter((instance) => {
      const { service, id, member, health, reason, tags } = instance;
      const text = [service, id, member, endpoint(instance), health, reason, ...tags].join(" ");
      return terms.every((term) => text.toLowerCase().includes(term));
    }).slice(0, ROWS_MAX);
    const passing = all.filter(({ health }) => health === "passing").length;
    const part = shown.length < all.length ? `, ${shown.length} shown` : "";
    byId("services").hidden = all.length === 0;
    setText(byId("services-state"), `${passing} of ${all.length} passing${part}`);
    byId("instances").replaceChildren(...shown.map((instance) => this.#row(instance)));
  }

  #row(instance) {
    const { service, id, member, health, reason, tags } = instance;
    return el("li", { "data-health": health },
      el("span", { class: "health" }, health),
      el("div", {},
        el("b", {}, visible(service)), id === service ? null : ` ${visible(id)}`, " on ",
        el("button", { type: "button", onclick: () => this.open(member) }, visible(member)),
        el("code", {}, visible(endpoint(instance))),
        tags.map((tag) => el("span", { class: "chip" }, visible(tag))),
        reason ? el("p", {}, visible(reason)) : null));
  }
}

function endpoint({ address, port }) {
  const host = address.includes(":") ? `[${address}]` : address;
  return port ? `${host}:${port}` : address;
}
