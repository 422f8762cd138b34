// The services view: each service with its healthy count, and the instances of the selected one.

import { endpoint, reasonsOf, stateOf, statesOf } from "./catalog.js";
import { byId, el, setText, svg } from "./dom.js";
import { anyOf, equals, matcher, memberField } from "./filter.js";
import { number, prose, visible } from "./format.js";
import { LOOKS, instanceKey, instanceRow } from "./instance.js";
import { PagedList, badge } from "./list.js";
import { expanded } from "./names.js";
import { explanation } from "./problems.js";
import { link } from "./route.js";
import { showZones, sitesByMember } from "./zones.js";

const SERVICES_PER_PAGE = 25;
const INSTANCES_PER_PAGE = 50;

const words = (it) => [it.service, it.id, it.member, expanded(it.member), endpoint(it), stateOf(it),
  ...reasonsOf(it), ...it.tags];

export class Services {
  #catalog;
  #tableIndex;
  #sites = new Map();
  #route = {};
  /** The keys of the instances whose details are shown. */
  #opened = new Set();
  #services = new PagedList(byId("service-list"), SERVICES_PER_PAGE, (service) => {
    const { name, query } = this.#route;
    return serviceRow(service, query, service.key === name?.toLowerCase());
  });
  #instances = new PagedList(byId("instances"), INSTANCES_PER_PAGE, (instance) => {
    const key = instanceKey(instance);
    const site = this.#sites.get(instance.member);
    return instanceRow(instance, site, this.#opened.has(key), () => this.#toggle(key));
  });

  render({ table, catalog }, route) {
    const same = catalog === this.#catalog && table?.index === this.#tableIndex;
    if (catalog === null || (same && route === this.#route)) {
      return;
    }
    const moved = route !== this.#route;
    [this.#catalog, this.#tableIndex, this.#route] = [catalog, table.index, route];
    this.#sites = sitesByMember(table.members);
    const site = (instance) => this.#sites.get(instance.member);
    const matches = instanceMatcher(route.query, table.members, site);
    const services = catalog.services.filter(({ instances, loss }) =>
      (loss ? matches(lostInstance(loss)) : instances.some(matches)));
    const isSelected = (service) => service.key === route.name?.toLowerCase();
    const selected = catalog.services.find(isSelected);
    if (moved) {
      this.#services.seek(Math.max(0, services.findIndex(isSelected)));
      this.#instances.seek(0);
    }
    const all = route.name === null ? catalog.instances : selected?.instances ?? [];
    this.#services.show(services, catalog.services.length ? "No services match." : "None yet.");
    this.#instances.show(all.filter(matches), absence(all, route.name, selected?.loss));
    this.#head(catalog, selected, all);
    const items = all.map((instance) => ({ site: site(instance), good: instance.routable }));
    showZones(byId("instance-zones"), items, "healthy", route);
  }

  #toggle(key) {
    if (!this.#opened.delete(key)) {
      this.#opened.add(key);
    }
    this.#instances.render();
  }

  #head({ services, complete }, selected, instances) {
    const { name, query } = this.#route;
    const healthy = instances.filter((instance) => instance.routable).length;
    const caveat = complete ? "" : ", as far as this node knows";
    setText(byId("services-state"), number(services.length) + caveat);
    setText(byId("instances-title"), visible(selected?.name ?? name ?? "All instances"));
    setText(byId("instances-state"), instances.length ? healthyOf(healthy, instances.length) : "");
    byId("services-all").hidden = name === null;
    byId("services-all").href = link("services", null, query);
  }
}

function instanceMatcher(query, members, site) {
  const statuses = new Map(members.map(({ name, status }) => [name, status]));
  return matcher(query, {
    service: equals((instance) => [instance.service]),
    member: memberField((instance) => instance.member),
    health: anyOf((instance) => statesOf(instance, statuses.get(instance.member))),
    tag: equals((instance) => instance.tags),
    in: equals((instance) => [site(instance)]),
  }, words);
}

/** What a filter can know of the last instance of a service that has disappeared. */
function lostInstance({ service, members: [member], detail }) {
  return { service, member, health: "critical", reason: detail, address: "", tags: [] };
}

/** The message for an empty list of instances. */
function absence(instances, name, loss) {
  if (loss) {
    return prose(`${loss.title}: ${explanation(loss)}.`);
  }
  if (instances.length) {
    return "No instances match. Press Esc to clear the filter.";
  }
  return name === null
    ? "No services are registered. Add one with: rumord service add NAME --port PORT"
    : `No member provides ${visible(name)}.`;
}

function healthyOf(healthy, total) {
  return total === 0 ? "no instances" : `${number(healthy)} of ${number(total)} healthy`;
}

/** A link to a service, with its counts. */
export function serviceRow(service, query = "", selected = false) {
  const { key, name, healthy, lastResort, instances, state } = service;
  const counts = lastResort > 0
    ? `${number(lastResort)} of ${number(instances.length)} as a last resort`
    : healthyOf(healthy, instances.length);
  const target = link("services", name, query);
  return el("li", { "data-key": key, "data-state": state },
    el("a", { class: "service", href: target, "aria-current": selected && "true" },
      el("b", {}, visible(name)), badge(LOOKS[state], state),
      shares(service), el("span", { class: "quiet" }, counts)));
}

/** A bar of the passing, otherwise healthy, drained and failing instances. */
function shares({ passing, healthy, drained, instances }) {
  const total = Math.max(1, instances.length);
  const part = (status, count) => svg("rect", { "data-status": status, width: count, height: 1 });
  return svg("svg", {
    class: "shares", viewBox: `0 0 ${total} 1`, preserveAspectRatio: "none", "aria-hidden": "true",
  }, part("dead", total), part("left", healthy + drained), part("suspect", healthy),
  part("alive", Math.min(passing, healthy)));
}
