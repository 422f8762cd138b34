// Service instances, grouped by service.

/** The states of a service, worst first. */
const STATES = ["down", "degraded", "passing"];

/**
 * Groups the result of /v1/services, ignoring case as lookups do. An instance is healthy if
 * discovery routes to it. Services and instances are ordered worst first, then by name.
 */
export function catalog({ instances, complete }) {
  const ordered = instances.toSorted((a, b) => b.rank - a.rank);
  const groups = new Map(instances.map(({ service }) => [service.toLowerCase(), []]));
  ordered.forEach((instance) => groups.get(instance.service.toLowerCase()).push(instance));
  const services = [...groups].map(([key, own]) => service(key, own));
  services.sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
  return { complete, instances: ordered, services };
}

function service(key, instances) {
  const count = (holds) => instances.reduce((sum, instance) => sum + Number(holds(instance)), 0);
  const healthy = count((instance) => instance.routable);
  const passing = count((instance) => instance.health === "passing");
  const drained = count((instance) => instance.drained);
  const lastResort = count((instance) => instance.last_resort === true);
  const whole = passing === instances.length ? "passing" : "degraded";
  const state = healthy === 0 ? "down" : whole;
  const name = instances[0].service;
  return { key, name, instances, healthy, lastResort, passing, drained, state };
}

/** The health of an instance as people read it. */
export function stateOf({ health, drained }) {
  return drained ? "drained" : health;
}

/**
 * Gives each member all of its instances as `services`, worst first. The member table has only a
 * summary, which omits critical ones.
 */
export function withInstances(members, { instances }) {
  const own = new Map(members.map(({ name }) => [name, []]));
  instances.forEach((it) =>
    own.get(it.member)?.push({ name: it.service, port: it.port, health: stateOf(it) }));
  return members.map((member) =>
    (own.get(member.name).length ? { ...member, services: own.get(member.name) } : member));
}

export function endpoint({ address, port }) {
  const host = address.includes(":") ? `[${address}]` : address;
  return port ? `${host}:${port}` : address;
}
