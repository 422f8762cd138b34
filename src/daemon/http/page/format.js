// Formatting of times, numbers and untrusted text.

/** Maximum characters and lines in the preview of a long text. */
const PREVIEW_CHARS_MAX = 200;
const PREVIEW_LINES_MAX = 3;

/** Control characters, invisible characters and bidirectional overrides. */
const UNSEEN = /[\p{Cc}[\p{DI}--\p{Variation_Selector}]\u2028\u2029\ufff9-\ufffb]/v;
/** Scripts that have no use for joiners, so that one could only disguise a word. */
const UNJOINED = /[\p{sc=Zyyy}\p{sc=Latn}\p{sc=Grek}\p{sc=Cyrl}\p{sc=Hani}]/v;
/** The places in which invisible characters are part of the spelling. */
const SPELLING = [
  // Joiners and word breaks, as in Persian, Hindi and Thai.
  new RegExp(`[[\\p{L}\\p{N}]--${UNJOINED.source}--\\p{DI}]\\p{M}*[\\u200b-\\u200d]`, "v"),
  // Joined emoji, and flags such as that of Wales.
  /\p{Extended_Pictographic}[\ufe0f\p{Emoji_Modifier}]?\u200d(?=\p{Extended_Pictographic})/v,
  /\p{RGI_Emoji_Tag_Sequence}/v,
];
const SPELLING_OR_UNSEEN =
  new RegExp(`(${SPELLING.map(({ source }) => source).join("|")})|${UNSEEN.source}`, "gv");

const grouped = new Intl.NumberFormat("en");
const graphemes = new Intl.Segmenter();

/** Escapes the characters that could disguise a one-line text, such as a name or a tag. */
export function visible(text) {
  const escape = (found, spelling) => spelling ?? `\\u{${found.codePointAt(0).toString(16)}}`;
  return String(text).replace(SPELLING_OR_UNSEEN, escape);
}

/** Like `visible`, for free text, which keeps its line breaks and tabs. */
export function prose(text) {
  const lines = String(text).split(/\r?\n/);
  return lines.map((line) => line.split("\t").map(visible).join("\t")).join("\n");
}

/** The start of a long text with an ellipsis, or all of a short one. No character is split. */
export function shortened(text) {
  const lines = text.split("\n", PREVIEW_LINES_MAX).join("\n");
  const start = lines.length > PREVIEW_CHARS_MAX
    ? lines.slice(0, graphemes.segment(lines).containing(PREVIEW_CHARS_MAX).index)
    : lines;
  return start.length < text.length ? `${start}…` : text;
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
