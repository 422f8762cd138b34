// Member names, and abbreviations that keep long ones distinguishable.

import { visible } from "./format.js";

/** A member's name before any shortening for the wire format. */
export function fullName(member) {
  return member.full_name ?? member.name;
}

/**
 * Abbreviates the names in a cluster. Cloud host names often share both a prefix and a suffix, so
 * this keeps the start of a name and the text around each point where it diverges from another.
 */
export class Abbreviator {
  /** The prefixes after which two names differ. */
  #forks = new Set([""]);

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
}
