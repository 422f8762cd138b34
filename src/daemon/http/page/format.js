// Formatting of times, numbers and untrusted text.

/** Maximum characters shown of a payload or a lock's value. */
const TEXT_CHARS_MAX = 200;

const grouped = new Intl.NumberFormat("en");

/** Escapes control characters, invisible characters and bidirectional overrides. */
export function visible(text) {
  const escape = (unseen) => `\\u{${unseen.codePointAt(0).toString(16)}}`;
  return String(text).replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, escape);
}

export function shortened(text) {
  return text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}…` : text;
}

/** Formats a count with thousands separators. */
export function number(count) {
  return grouped.format(count);
}

/** Formats a duration in milliseconds with at most two units. */
export function length(ms) {
  const seconds = Math.max(0, ms) / 1000;
  if (seconds < 1) {
    return "0 s";
  }
  if (seconds < 60) {
    return `${Math.floor(seconds)} s`;
  }
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) {
    return `${minutes} min`;
  }
  const hours = Math.floor(minutes / 60);
  if (hours < 48) {
    return `${hours} h ${String(minutes % 60).padStart(2, "0")} min`;
  }
  return `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** Formats a duration to a tenth of a second. */
export function seconds(ms) {
  return `${(ms / 1000).toFixed(1)} s`;
}

/** The local time of day, to the second. */
export function clock(time) {
  const at = new Date(time);
  const two = (part) => String(part).padStart(2, "0");
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

/** The local time of day, to the millisecond. */
export function exactly(time) {
  return `${clock(time)}.${String(new Date(time).getMilliseconds()).padStart(3, "0")}`;
}

/** Formats a suspicion level. */
export function phi(value) {
  return value >= 1000 ? "≥ 1000" : value.toFixed(1);
}

export function trip(ms) {
  if (ms === null || ms === undefined) {
    return "–";
  }
  return `${ms >= 100 ? ms.toFixed(0) : ms.toFixed(1)} ms`;
}

export function percent(share) {
  return `${(100 * share).toFixed(1)} %`;
}

/** A count with its noun. */
export function counted(count, one, many = `${one}s`) {
  return `${number(count)} ${count === 1 ? one : many}`;
}

/** Describes a local health score, which runs from 0 (best) to 8. */
export function health(score) {
  return score === 0 ? "good" : `degraded (${score}/8)`;
}

/** Says what a link with this `fault` does. */
export function linkFault(fault) {
  if (fault === "loss") {
    return "loses packets";
  }
  return fault === "outages" ? "keeps dropping out" : "is faulty";
}
