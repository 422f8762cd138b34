// Member names, and abbreviations that keep long ones distinguishable.

import { visible } from "./format.js";

/** The full names of the listed members, by their names on the wire. */
let fullNames = new Map();

export function learnFullNames(members) {
  fullNames = new Map(members.map((member) => [member.name, member.full_name]));
}

/** The full name for a `name` in an event, an instance or a lock. */
export function expanded(name) {
  return fullNames.get(name) ?? name;
}

/** A member's name before any shortening for the wire format. */
export function fullName(member) {
  return member.full_name ?? member.name;
}

/**
 * Abbreviates the names in a cluster. Cloud host names often share both a prefix and a suffix, so
 * this keeps the parts at which a name diverges from the others.
 */
export class Abbreviator {
  /** The prefixes after which two names differ. */
  #forks = new Set();

  constructor(members) {
    const names = members.map((member) => visible(fullName(member))).sort();
    names.slice(1).forEach((name, previous) => {
      let length = 0;
      while (length < name.length && name[length] === names[previous][length]) {
        length += 1;
      }
      this.#forks.add(name.slice(0, length));
    });
  }

  /** The longest abbreviation of the member's name for which `fits(text)` is true. */
  abbreviate(member, fits) {
    const name = visible(fullName(member));
    if (fits(name)) {
      return name;
    }
    const positions = [...Array(name.length + 1).keys()];
    const forks = positions.filter((at) => this.#forks.has(name.slice(0, at)));
    return byWords(name, forks, fits) ?? byCharacters(name, [0, ...forks], fits);
  }
}

/** Keeps the words that contain a fork, and as many leading words as fit. Null if none fit. */
function byWords(name, forks, fits) {
  const words = [...name.matchAll(/[^._-]*[._-]|.+/g)];
  const needed = new Set(forks.map((fork) => words.findLast((word) => word.index <= fork)));
  for (let leading = words.length - 1; leading >= 0; leading -= 1) {
    const kept = words.map((word, at) => (at < leading || needed.has(word) ? word[0] : "…"));
    const text = kept.join("").replace(/[._-]?…+/g, "…");
    if (text !== "…" && fits(text)) {
      return text;
    }
  }
  return null;
}

/** Keeps as many characters around each fork as fit. */
function byCharacters(name, forks, fits) {
  const withContext = (width) => {
    const keeps = (at) => forks.some((fork) => Math.abs(at - fork) <= width);
    return name.replace(/./g, (char, at) => (keeps(at) ? char : "…")).replace(/…+/g, "…");
  };
  let width = 0;
  while (width < name.length && fits(withContext(width + 1))) {
    width += 1;
  }
  return withContext(width);
}
