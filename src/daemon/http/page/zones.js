// The row of zones above a list. Each zone shows its counts, and links to its filter.

import { el, patch } from "./dom.js";
import { siteOf, siteTerm } from "./filter.js";
import { number, visible } from "./format.js";
import { badge } from "./list.js";
import { link } from "./route.js";

/** Maximum zones in the row. Of more, those with the most failures are shown. */
const ZONES_MAX = 12;

/** The site of each member by its name, or an empty map if no member has a zone. */
export function sitesByMember(members) {
  const located = members.some(({ tags }) => tags.zone) ? members : [];
  return new Map(located.map((member) => [member.name, siteOf(member)]));
}

/** Fills `row` from `items` of the form `{site, good}`. `word` describes the good ones. */
export function showZones(row, items, word, route) {
  const zones = new Map();
  for (const { site, good } of items.filter((item) => item.site)) {
    const zone = zones.get(site) ?? { site, good: 0, total: 0 };
    zone.good += Number(good);
    zone.total += 1;
    zones.set(site, zone);
  }
  const byName = (a, b) => a.site.localeCompare(b.site, "en", { numeric: true });
  const worst = [...zones.values()].sort((a, b) => (b.total - b.good) - (a.total - a.good));
  const links = worst.slice(0, ZONES_MAX).sort(byName).map((zone) => zoneLink(zone, word, route));
  const rest = zones.size - links.length;
  patch(row, [...links, rest > 0 && el("span", { class: "quiet" }, `+${number(rest)}`)]);
  row.hidden = zones.size === 0;
}

function zoneLink({ site, good, total }, word, { view, name, query }) {
  const term = siteTerm(site);
  const selected = query === term;
  const failing = good === 0 ? "dead" : "suspect";
  const href = link(view, name, selected ? "" : term);
  return el("a",
    { href, title: visible(site), "data-key": site, "aria-current": selected && "true" },
    badge(good === total ? "alive" : failing, site), " ",
    el("span", { class: "quiet" }, `${number(good)} of ${number(total)} ${word}`));
}
