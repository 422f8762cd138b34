// Service instances, grouped by service.

/** The states of a service, worst first. */
const STATES = ["down", "degraded", "passing"];

/**
 * Groups the result of /v1/services, ignoring case as lookups do. An instance is healthy if
 * discovery routes to it. Services and instances are ordered worst first, then by name.
 *
 * `outages` are the problems of services that are down. One whose last instance has disappeared is
 * known only from its problem, which it keeps as `loss`.
 */
export function catalog({ instances, complete }, outages) {
  const ordered = instances.toSorted((a, b) => b.rank - a.rank);
  const groups = new Map(instances.map(({ service }) => [service.toLowerCase(), []]));
  ordered.forEach((instance) => groups.get(instance.service.toLowerCase()).push(instance));
  const lost = outages.filter((problem) => !groups.has(problem.service.toLowerCase()));
  const services = [
    ...lost.map((loss) => ({ ...service(loss.service, []), loss })),
    ...[...groups.values()].map((own) => service(own[0].service, own)),
  ];
  services.sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
  return { complete, instances: ordered, services };
}

function service(name, instances) {
  const count = (holds) => instances.reduce((sum, instance) => sum + Number(holds(instance)), 0);
  const healthy = count((instance) => instance.routable);
  const passing = count((instance) => instance.health === "passing");
  const drained = count((instance) => instance.drained);
  const lastResort = count((instance) => instance.last_resort === true);
  const whole = passing === instances.length ? "passing" : "degraded";
  const state = healthy === 0 ? "down" : whole;
  const key = name.toLowerCase();
  return { key, name, instances, healthy, lastResort, passing, drained, state };
}

/** The health of an instance as people read it. */
export function stateOf({ health, drained }) {
  return drained ? "drained" : health;
}

/** The states that a filter finds. A drain alone makes an instance critical only for the API. */
export function statesOf(instance, memberStatus) {
  if (!instance.drained) {
    return [instance.health];
  }
  const failing = instance.checks.filter((check) => !isDrain(check) && isFailing(check));
  const isGone = ["dead", "left"].includes(memberStatus);
  return ["drained", ...failing.map((check) => check.status), ...(isGone ? ["critical"] : [])];
}

/** The reasons for an instance's state. The API has only one, but a drain can hide a failure. */
export function reasonsOf({ drained, reason, checks }) {
  if (!drained) {
    return [reason];
  }
  const failing = checks.filter(isFailing);
  const ofMember = failing.map(checkReason).includes(reason) ? [] : [reason];
  const notes = failing.filter(isDrain).map(checkDetail);
  const failures = failing.filter((check) => !isDrain(check))
    .map((check) => `also ${check.status}: ${checkReason(check)}`);
  return [...ofMember, ...notes, ...failures];
}

export const isDrain = ({ kind }) => kind === "maintenance";
const isFailing = ({ status }) => status !== "passing";
const checkDetail = ({ output, notes }) => output || notes;

/** The `reason` that the API gives for a check. */
function checkReason(check) {
  const detail = checkDetail(check);
  return detail ? `${check.id}: ${detail}` : `${check.id} is ${check.status}`;
}

/**
 * Gives each member all of its instances as `services`, worst first. The member table has only a
 * summary, which omits critical ones.
 */
export function withInstances(members, { instances }) {
  const own = new Map(members.map(({ name }) => [name, []]));
  for (const instance of instances) {
    const { member, service: name, port, checks } = instance;
    const hasCriticalCheck = checks.some(({ status }) => status === "critical");
    own.get(member)?.push({ name, port, health: stateOf(instance), hasCriticalCheck });
  }
  return members.map((member) =>
    (own.get(member.name).length ? { ...member, services: own.get(member.name) } : member));
}

export function endpoint({ address, port }) {
  const host = address.includes(":") ? `[${address}]` : address;
  return port ? `${host}:${port}` : address;
}
