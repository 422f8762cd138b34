// Filter expressions, and the filtering and sorting of members.

import { fullName } from "./names.js";

/** Statuses, most urgent first. */
const RANKS = ["suspect", "dead", "alive", "left"];
const FIELDS = ["name", "status", "address", "tag", "service", "in"];

const natural = new Intl.Collator("en", { numeric: true, sensitivity: "base" });

/** Natural order by name: n2 before n10. */
export const compareNames = (a, b) => natural.compare(fullName(a), fullName(b));

/** Parses a filter into conditions that must all hold. */
export function conditions(text, fields = FIELDS) {
  const words = text.toLowerCase().matchAll(/(-?)(?:([a-z]+)[:=])?("[^"]*"?|\S*)/g);
  const all = [...words].map(([whole, minus, field, value]) => {
    const known = fields.includes(field);
    return {
      field: known ? field : null,
      // A term with an unknown prefix, such as web:8080, is plain text.
      value: (known || !field ? value : whole.slice(minus.length)).replaceAll('"', ""),
      wanted: minus === "",
    };
  });
  // Ignore incomplete terms such as "status:".
  return all.filter(({ value }) => value !== "");
}

/**
 * A predicate for the filter `text`. A term `FIELD:VALUE` must equal one of `fields[FIELD](item)`,
 * and any other term must occur in one of `texts(item)`. Both ignore case.
 */
export function matcher(text, fields, texts) {
  const all = conditions(text, Object.keys(fields));
  const has = (item, field, value) => (field
    ? fields[field](item).some((held) => held?.toLowerCase() === value)
    : texts(item).some((held) => held?.toLowerCase().includes(value)));
  return (item) => all.every(({ field, value, wanted }) => has(item, field, value) === wanted);
}

/** Whether `member` meets all of `conditions`. */
export function matchesAll(member, conditions) {
  return conditions.every(({ field, value, wanted }) => holds(member, field, value) === wanted);
}

function holds(member, field, value) {
  switch (field) {
    case "name":
      return [member.name, fullName(member)].some((name) => name.toLowerCase().includes(value));
    case "status":
      return value.split(",").some((status) => status && hasStatus(member, status));
    case "address":
      return String(member.address ?? "").includes(value);
    case "tag":
      return Object.entries(member.tags).some((tag) => hasTag(tag, value));
    case "service":
      return serviceWords(member).some((word) => word.toLowerCase().includes(value));
    case "in":
      return siteOf(member).toLowerCase() === value;
    default:
      return words(member).some((word) => word.toLowerCase().includes(value))
        || holds(member, "tag", value);
  }
}

/** Matches a prefix of the status. Serf and Consul call a dead member "failed". */
function hasStatus(member, prefix) {
  const names = [member.status, member.status === "dead" && "failed",
    member.maintenance && "maintenance"];
  return names.some((name) => name && name.startsWith(prefix));
}

/** Matches `zone=a`, `zone:a`, or `zone` for any value. */
function hasTag([key, held], wanted) {
  const tag = `${key}=${held}`.toLowerCase();
  return tag.includes(wanted) || tag.replace("=", ":") === wanted;
}

function words(member) {
  const more = member.maintenance ? ["maintenance", member.maintenance.reason] : [];
  const address = String(member.address ?? "");
  return [member.name, fullName(member), member.status, address, ...serviceWords(member), ...more];
}

/** A member's `REGION/ZONE` or `ZONE`. It has no double quotes, which a filter cannot express. */
export function siteOf({ tags: { region, zone } }) {
  return zone ? [region, zone].filter(Boolean).join("/").replaceAll('"', "'") : "no zone";
}

/** The filter term that selects `site`. */
export function siteTerm(site) {
  return /\s/.test(site) ? `in:"${site}"` : `in:${site}`;
}

/** A member's tags as display strings. */
export function tagWords(member) {
  return Object.entries(member.tags).map(([key, value]) => (value ? `${key}=${value}` : key));
}

/** A member's services as display strings. */
export function serviceWords(member) {
  return member.services.map((service) => `${service.name}:${service.port}`);
}

/** The urgency of a status; 0 is the most urgent. */
export function rank(status) {
  const at = RANKS.indexOf(status);
  return at < 0 ? RANKS.length : at;
}

/** The sort key of each column, or null for no value. */
const VALUES = {
  status: (member) => rank(member.status),
  name: fullName,
  address: (member) => member.address,
  phi: (member) => member.phi,
  rtt: (member) => member.rtt_ms,
  since: (member) => Date.parse(member.since),
  tags: (member) => tagWords(member).join(" ") || null,
  services: (member) => serviceWords(member).join(" ") || null,
  maintenance: (member) => member.maintenance?.until ?? null,
};

/** Sorts by the column `key`, then by name. Members without a value come last. */
export function sorted(members, key, descending) {
  const value = VALUES[key];
  const sign = descending ? -1 : 1;
  const keyed = members.map((member) => ({ member, key: value(member) }));
  keyed.sort((a, b) => compare(a.key, b.key, sign)
    || compareNames(a.member, b.member));
  return keyed.map(({ member }) => member);
}

function compare(a, b, sign) {
  if (a === null || b === null) {
    return Number(a === null) - Number(b === null);
  }
  return sign * (typeof a === "number" ? a - b : natural.compare(a, b));
}
