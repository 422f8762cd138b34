// Filter expressions, and the filtering and sorting of members. A term with a prefix means the same
// as the command line's option of that name.

import { expanded, fullName } from "./names.js";

/** Statuses, most urgent first. */
const RANKS = ["suspect", "dead", "alive", "left"];

const natural = new Intl.Collator("en", { numeric: true, sensitivity: "base" });

/** Natural order by name: n2 before n10. */
export const compareNames = (a, b) => natural.compare(fullName(a), fullName(b));

/** Parses a filter into terms that must all hold. Each has its `source` text. */
export function terms(text, fields) {
  const all = (text.match(/(?:"[^"]*"?|\S)+/g) ?? []).map((source) => {
    const [, minus, prefix = "", rest] = /^(-?)([a-z]+[:=])?(.*)$/is.exec(source);
    const field = fields.find((name) => name === prefix.slice(0, -1).toLowerCase()) ?? null;
    // A term with an unknown prefix, such as web:8080, is plain text.
    const value = (field ? rest : prefix + rest).replaceAll('"', "");
    return { source, field, value, wanted: minus === "" };
  });
  // Ignore incomplete terms such as "status:".
  return all.filter(({ value }) => value !== "");
}

/**
 * A predicate for the filter `text`. `fields[FIELD](VALUE)` returns the predicate for a term
 * `FIELD:VALUE`. Any other term must occur in one of `texts(item)`, ignoring case.
 */
export function matcher(text, fields, texts) {
  const tests = terms(text, Object.keys(fields)).map(({ field, value, wanted }) => {
    const holds = (field ? fields[field] : contains(texts))(value);
    return (item) => holds(item) === wanted;
  });
  return (item) => tests.every((test) => test(item));
}

const lower = (text) => String(text ?? "").toLowerCase();

/** A field whose value must be one of `held(item)`, ignoring case. */
export function equals(held) {
  return (value) => (item) => held(item).some((text) => lower(text) === lower(value));
}

/** Like `equals`, for a list of alternatives with commas between them. */
export function anyOf(held) {
  return (list) => (item) => list.split(",").some((value) => value && equals(held)(value)(item));
}

/** A field for the member `name(item)`, which accepts the full name too. */
export function memberField(name) {
  return equals((item) => [name(item), expanded(name(item))]);
}

function contains(held) {
  return (value) => (item) => held(item).some((text) => lower(text).includes(lower(value)));
}

/** A test of whether `pattern` matches a whole text. Throws if it is invalid. */
function wholeMatch(pattern, flags = "") {
  // The command line allows escapes such as "\-", which JavaScript refuses.
  const portable = pattern.replace(/\\([\W_])/g, (_, sign) =>
    `\\u{${sign.codePointAt(0).toString(16)}}`);
  const expression = new RegExp(`^(?:${portable})$`, `su${flags}`);
  return (text) => expression.test(text);
}

const MEMBER_FIELDS = {
  name: (pattern) => {
    const matches = wholeMatch(pattern, "i");
    return (member) => matches(member.name) || matches(fullName(member));
  },
  status: (list) => (member) => list.split(",").some((word) => word && hasStatus(member, word)),
  address: contains((member) => [member.address]),
  tag: (text) => {
    // A colon may separate the value or be part of the key.
    const readings = [tagTest(text, /[=:~]/), tagTest(text, /[=~]/)];
    return ({ tags }) => readings.some((holds) => holds(tags));
  },
  service: equals(({ services }) =>
    services.filter((service) => !service.hasCriticalCheck).map((service) => service.name)),
  in: equals((member) => [siteOf(member)]),
};

/** A predicate for the members that the filter `text` selects. Throws on an invalid pattern. */
export function memberMatcher(text) {
  return matcher(text, MEMBER_FIELDS, words);
}

/** Matches a prefix of the status. Serf and Consul call a dead member "failed". */
function hasStatus(member, prefix) {
  const names = [member.status, member.status === "dead" && "failed",
    member.maintenance && "maintenance"];
  return names.some((name) => name && name.startsWith(lower(prefix)));
}

/** The test for `KEY`, `KEY=VALUE`, `KEY:VALUE` or `KEY~REGEX`, split at the first `separator`. */
function tagTest(text, separator) {
  const [key] = text.split(separator, 1);
  const value = text.slice(key.length + 1);
  const isExact = (held) => key === text || held === value;
  const accepts = text[key.length] === "~" ? wholeMatch(value) : isExact;
  return (tags) => Object.hasOwn(tags, key) && accepts(tags[key]);
}

function words(member) {
  const tags = Object.entries(member.tags).flatMap((tag) => [tag.join("="), tag.join(":")]);
  return [member.name, fullName(member), member.status, member.address, member.maintenance?.reason,
    ...marks(member), ...serviceWords(member), ...tags];
}

/** The notes below a member's name. */
export function marks(member) {
  return [
    member.maintenance && "maintenance",
    member.attributes?.["_rumord.link"] && "faulty link",
    member.local && "this node",
    member.isolated_verdict && "unconfirmed",
    member.rule === "stored" && "not seen since restart",
  ].filter(Boolean);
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
