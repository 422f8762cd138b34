// Service instances, grouped by service.

/** Health states, worst first. */
const HEALTH = ["critical", "warning", "passing"];
/** The states of a service, worst first. */
const STATES = ["down", "degraded", "passing"];

/**
 * Groups the result of /v1/services, ignoring case as lookups do. An instance is healthy if
 * discovery routes to it. Services and instances are ordered worst first, then by name.
 */
export function catalog({ instances, complete }) {
  const ordered = worstFirst(instances, HEALTH, (instance) => instance.health);
  const groups = new Map(instances.map(({ service }) => [service.toLowerCase(), []]));
  ordered.forEach((instance) => groups.get(instance.service.toLowerCase()).push(instance));
  const services = [...groups].map(([key, own]) => service(key, own));
  return { complete, instances: ordered, services: worstFirst(services, STATES, (it) => it.state) };
}

function service(key, instances) {
  const count = (holds) => instances.reduce((sum, instance) => sum + Number(holds(instance)), 0);
  const healthy = count((instance) => instance.routable);
  const passing = count((instance) => instance.health === "passing");
  const whole = passing === instances.length ? "passing" : "degraded";
  const state = healthy === 0 ? "down" : whole;
  return { key, name: instances[0].service, instances, healthy, passing, state };
}

/** A stable sort by the position of `value(item)` in `order`. Unknown values come first. */
function worstFirst(items, order, value) {
  const buckets = [[], ...order.map(() => [])];
  items.forEach((item) => buckets[order.indexOf(value(item)) + 1].push(item));
  return buckets.flat();
}

/**
 * Gives each member all of its instances as `services`, worst first. The member table has only a
 * summary, which omits critical ones.
 */
export function withInstances(members, { instances }) {
  const own = new Map(members.map(({ name }) => [name, []]));
  instances.forEach(({ member, service, port, health }) =>
    own.get(member)?.push({ name: service, port, health }));
  return members.map((member) =>
    (own.get(member.name).length ? { ...member, services: own.get(member.name) } : member));
}

export function endpoint({ address, port }) {
  const host = address.includes(":") ? `[${address}]` : address;
  return port ? `${host}:${port}` : address;
}
