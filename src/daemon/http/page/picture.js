// The cluster diagram: members on a ring, with lines for suspicions and failed links.

import { byId, el, setText } from "./dom.js";
import { compareNames, rank } from "./filter.js";
import { counted, phi, visible } from "./format.js";
import { Abbreviator, fullName } from "./names.js";
import { MARKS, MARK_MAX, TURN, along, arrow, bent, circle, placed } from "./ring.js";

/** The largest cluster in which every member is labelled. */
const NAMED_MAX = 24;
/** The largest cluster that is animated. Every frame redraws all members. */
const ANIMATED_MAX = 200;
/** Maximum labels in a larger cluster. */
const TROUBLED_MAX = 12;
/** A label that is too wide by up to this factor is condensed rather than abbreviated. */
const CONDENSE_MAX = 1.35;
/** Maximum lines and ripples drawn. */
const LINES_MAX = 240;
const RIPPLES_MAX = 24;
/** The central gauge's radius: a fraction of the ring's, and a minimum in pixels. */
const CORE = 0.45;
const CORE_MIN = 52;
/** The scale factor for the markers of suspect and dead members. */
const TROUBLE = 1.8;
/** The longest convergence figure that is shown in large type. */
const FIGURE_CHARS_MAX = 6;
/** The pointer's hit radius, in pixels. */
const NEAR = 16;
/** Durations of the status ripple and of a dot's trip along a line. */
const RIPPLE_MS = 1400;
const DOT_MS = 1600;
/** Vertical and horizontal margins, in pixels. */
const MARGIN = 26;
const NAME_MARGIN = 22;
/** A label is centred if the cosine of its angle is below this. */
const SIDE_MIN = 0.25;
/** Labels may shrink the ring to this fraction of its radius. */
const RADIUS_MIN = 0.62;

export class Picture {
  #scene = { members: [], pairs: [], suspicions: [] };
  #names = new Abbreviator([]);
  #labelWidth = 0;
  #cells = [];
  #cellOf = new Map();
  #laidFor = "";
  #statuses = new Map();
  #ripples = [];
  #hovered = null;
  /** The last event of a pointer that is over the canvas. */
  #pointer = null;
  #due = false;
  #colours = {};
  #words = {};

  /** Calls `open(name)` when a member is selected. */
  constructor({ ring, legend, open }) {
    this.ring = ring;
    this.canvas = ring.querySelector("canvas");
    this.tip = ring.querySelector(".tip");
    this.legend = legend;
    this.open = open;
    this.still = matchMedia("(prefers-reduced-motion: reduce)");
    this.#readColours();
    document.addEventListener("themechange", () => this.#readColours());
    new ResizeObserver(() => this.#request()).observe(ring);
    this.canvas.addEventListener("pointermove", (event) => this.#hover(event));
    this.canvas.addEventListener("pointerleave", () => this.#hover(null));
    this.canvas.addEventListener("click", (event) => {
      const cell = this.#cellAt(event);
      if (cell) {
        this.open(cell.member.name);
      }
    });
  }

  /** Updates any of `members`, unreachable `pairs` and `suspicions` (`{by, of}` names). */
  show(scene) {
    this.#scene = { ...this.#scene, ...scene };
    this.#names = new Abbreviator(this.#scene.members);
    for (const { name, status } of this.#scene.members) {
      const before = this.#statuses.get(name);
      if (before && before !== status && this.#animated) {
        this.#ripples.push({ name, status, began: performance.now() });
      }
    }
    this.#ripples = this.#ripples.slice(-RIPPLES_MAX);
    this.#statuses = new Map(this.#scene.members.map(({ name, status }) => [name, status]));
    this.#laidFor = "";
    this.#describe();
    this.#request();
  }

  /** Sets the fraction of members that have converged. */
  agree(share) {
    if (share !== this.share) {
      this.share = share;
      this.#request();
    }
  }

  get #animated() {
    return !this.still.matches && this.#scene.members.length <= ANIMATED_MAX;
  }

  /** Updates the legend and the description for screen readers. */
  #describe() {
    const { members, pairs, suspicions } = this.#scene;
    this.legend.querySelector("[data-colour=accuses]").hidden = suspicions.length === 0;
    this.legend.querySelector("[data-colour=unreached]").hidden = pairs.length === 0;
    const planned = members.filter((member) => member.maintenance).length;
    this.legend.querySelector("[data-colour=maintenance]").hidden = planned === 0;
    const of = (status) => members.filter((member) => member.status === status);
    const troubled = ["suspect", "dead"].map((status) => {
      const names = of(status).slice(0, TROUBLED_MAX).map((member) => visible(member.name));
      return names.length ? `; ${status}: ${names.join(", ")}` : "";
    });
    const unreached = pairs.length ? `; ${counted(pairs.length, "failed link")}` : "";
    const text = `${counted(members.length, "member")}, ${of("alive").length} alive`
      + troubled.join("") + (planned ? `; ${planned} in maintenance` : "") + unreached;
    if (this.canvas.getAttribute("aria-label") !== text) {
      this.canvas.setAttribute("aria-label", text);
    }
  }

  /** Reads the theme's colours from the legend. */
  #readColours() {
    for (const item of this.legend.querySelectorAll("[data-colour]")) {
      this.#colours[item.dataset.colour] = getComputedStyle(item, "::before").color;
      this.#words[item.dataset.colour] = getComputedStyle(item).color;
    }
    const { color, backgroundColor, borderTopColor } = getComputedStyle(byId("ring"));
    Object.assign(this.#colours, { ink: color, ground: backgroundColor, rim: borderTopColor });
    this.#request();
  }

  #request() {
    if (!this.#due) {
      this.#due = true;
      requestAnimationFrame((time) => {
        this.#due = false;
        this.#draw(time);
      });
    }
  }

  #layOut(ctx, width, height) {
    const key = `${width} ${height}`;
    if (key === this.#laidFor) {
      return;
    }
    this.#laidFor = key;
    const { members } = this.#scene;
    const half = Math.min(width, height) / 2 - MARGIN;
    const ordered = members.toSorted(compareNames);
    this.#labelWidth = width / 2 - NAME_MARGIN - RADIUS_MIN * half;
    const labelled = namedRadius(ordered, width, (member) => this.#label(ctx, member).width);
    this.radius = Math.max(RADIUS_MIN * half, Math.min(half, labelled));
    const { places, size } = placed(members.length, this.radius);
    this.size = size;
    this.#cells = places.map((place) => ({ ...place, member: null, count: 0 }));
    this.#cellOf.clear();
    ordered.forEach((member, at) => {
      const cell = this.#cells[Math.floor((at * places.length) / members.length)];
      cell.count += 1;
      // A shared position shows its most urgent member.
      if (!cell.member || rank(member.status) < rank(cell.member.status)) {
        cell.member = member;
      }
      this.#cellOf.set(member.name, cell);
    });
    // The member under a resting pointer may have changed.
    this.#hover(this.#pointer);
  }

  #draw(time) {
    const { clientWidth: width, clientHeight: height } = this.canvas;
    if (!width || !height) {
      return;
    }
    const ratio = window.devicePixelRatio || 1;
    const [w, h] = [Math.round(width * ratio), Math.round(height * ratio)];
    if (this.canvas.width !== w || this.canvas.height !== h) {
      [this.canvas.width, this.canvas.height] = [w, h];
    }
    const ctx = this.canvas.getContext("2d");
    ctx.font = `500 12px ${getComputedStyle(this.ring).fontFamily}`;
    this.#layOut(ctx, width, height);
    ctx.setTransform(ratio, 0, 0, ratio, (ratio * width) / 2, (ratio * height) / 2);
    ctx.clearRect(-width, -height, 2 * width, 2 * height);
    this.#drawGauge(ctx);
    const moving = this.#drawLines(ctx, time);
    this.#drawCells(ctx);
    const rippling = this.#drawRipples(ctx, time);
    this.#drawNames(ctx);
    if (moving || rippling) {
      this.#request();
    }
  }

  #drawGauge(ctx) {
    const radius = Math.max(CORE * this.radius, CORE_MIN);
    ctx.lineWidth = 6;
    ctx.lineCap = "round";
    ctx.strokeStyle = this.#colours.rim;
    circle(ctx, 0, 0, radius);
    ctx.stroke();
    if (this.share > 0) {
      ctx.strokeStyle = this.share === 1 ? this.#colours.alive : this.#colours.suspect;
      ctx.beginPath();
      ctx.arc(0, 0, radius, -TURN / 4, -TURN / 4 + TURN * this.share);
      ctx.stroke();
    }
    ctx.lineWidth = 1;
    ctx.strokeStyle = this.#colours.rim;
    if (this.#cells.length && this.#cells.length <= NAMED_MAX) {
      circle(ctx, 0, 0, this.radius);
      ctx.stroke();
    }
  }

  /** Draws failed links and suspicions. Returns whether any line is animated. */
  #drawLines(ctx, time) {
    const lines = this.#scene.pairs.map((pair) => ({
      from: pair.observer,
      to: pair.subject,
      dashes: pair.datagram === "reachable" ? [2, 5] : [6, 5],
      colour: this.#colours.unreached,
    }));
    const suspicions = this.#scene.suspicions.map(({ by, of }) => ({
      from: by, to: of, dashes: [], colour: this.#colours.accuses, moves: true,
    }));
    let moving = false;
    for (const line of [...lines, ...suspicions].slice(0, LINES_MAX)) {
      const [from, to] = [this.#cellOf.get(line.from), this.#cellOf.get(line.to)];
      if (!from || !to || from === to) {
        continue;
      }
      const curve = bent(from, to, this.radius);
      ctx.strokeStyle = line.colour;
      ctx.globalAlpha = 0.8;
      ctx.lineWidth = 1.5;
      ctx.setLineDash(line.dashes);
      ctx.beginPath();
      ctx.moveTo(...curve[0]);
      ctx.bezierCurveTo(...curve[1], ...curve[2], ...curve[3]);
      ctx.stroke();
      ctx.setLineDash([]);
      ctx.globalAlpha = 1;
      arrow(ctx, curve, line.colour, this.size);
      if (line.moves && this.#animated) {
        moving = true;
        ctx.fillStyle = line.colour;
        circle(ctx, ...along(curve, (time % DOT_MS) / DOT_MS), 3);
        ctx.fill();
      }
    }
    return moving;
  }

  /** Draws the markers, batched by status, with the most urgent on top. */
  #drawCells(ctx) {
    for (const status of ["left", "alive", "dead", "suspect"]) {
      const cells = this.#cells.filter((cell) => cell.member?.status === status);
      const troubled = status === "dead" || status === "suspect";
      const size = Math.min(MARK_MAX, this.size * (troubled ? TROUBLE : 1));
      if (troubled) {
        this.#clear(ctx, cells, size);
      }
      ctx.strokeStyle = ctx.fillStyle = this.#colours[status];
      ctx.lineWidth = Math.max(1, size / 4);
      ctx.beginPath();
      for (const { x, y } of cells) {
        MARKS[status](ctx, x, y, size);
      }
      if (status === "alive" || status === "suspect") {
        ctx.fill();
      } else {
        ctx.stroke();
      }
    }
    for (const cell of this.#cells.filter(({ member }) => member)) {
      const { local, maintenance, name, status } = cell.member;
      const marked = name === this.#hovered;
      if (local || marked || maintenance) {
        const colour = maintenance ? "maintenance" : status;
        ctx.strokeStyle = this.#colours[marked ? "ink" : colour];
        ctx.setLineDash(maintenance ? [3, 3] : []);
        ctx.lineWidth = 1.5;
        circle(ctx, cell.x, cell.y, Math.min(MARK_MAX, this.size) + 4);
        ctx.stroke();
        ctx.setLineDash([]);
      }
    }
  }

  /** Clears the background behind markers so that they stand out. */
  #clear(ctx, cells, size) {
    ctx.fillStyle = this.#colours.ground;
    for (const { x, y } of cells) {
      circle(ctx, x, y, size + 2);
      ctx.fill();
    }
  }

  /** Returns whether any ripple is still running. */
  #drawRipples(ctx, time) {
    this.#ripples = this.#ripples.filter((ripple) => time - ripple.began < RIPPLE_MS);
    for (const { name, status, began } of this.#ripples) {
      const cell = this.#cellOf.get(name);
      if (cell) {
        const part = Math.max(0, (time - began) / RIPPLE_MS);
        ctx.globalAlpha = 1 - part;
        ctx.strokeStyle = this.#colours[status];
        ctx.lineWidth = 2;
        circle(ctx, cell.x, cell.y, this.size + 26 * part);
        ctx.stroke();
        ctx.globalAlpha = 1;
      }
    }
    return this.#ripples.length > 0;
  }

  /** Draws labels outside the ring, most urgent first, avoiding overlaps. */
  #drawNames(ctx) {
    const few = this.#scene.members.length <= NAMED_MAX;
    const named = this.#cells.filter(({ member }) => member && (few || member.local
      || ["suspect", "dead"].includes(member.status)));
    named.sort((a, b) => rank(a.member.status) - rank(b.member.status));
    ctx.textBaseline = "middle";
    const taken = [];
    for (const cell of named.slice(0, few ? NAMED_MAX : TROUBLED_MAX)) {
      const place = this.#placeOfName(ctx, cell);
      const hits = (other) => Math.abs(other.y - place.y) < 14
        && place.left < other.left + other.width && other.left < place.left + place.width;
      if (!few && taken.some(hits)) {
        continue;
      }
      taken.push(place);
      const status = cell.member.status;
      if (!few) {
        ctx.strokeStyle = this.#colours[status];
        ctx.lineWidth = 1;
        ctx.beginPath();
        ctx.moveTo(cell.x, cell.y);
        ctx.lineTo(place.edge * Math.cos(cell.angle), place.edge * Math.sin(cell.angle));
        ctx.stroke();
      }
      ctx.lineWidth = 4;
      ctx.strokeStyle = this.#colours.ground;
      ctx.strokeText(place.text, place.left, place.y, place.width);
      ctx.fillStyle = status === "alive" ? this.#colours.ink : this.#words[status];
      ctx.fillText(place.text, place.left, place.y, place.width);
    }
  }

  /** The text and width of a member's label. */
  #label(ctx, member) {
    const measure = (text) => ctx.measureText(text).width;
    const fits = (text) => measure(text) <= CONDENSE_MAX * this.#labelWidth;
    const text = this.#names.abbreviate(member, fits);
    return { text, width: Math.min(measure(text), this.#labelWidth) };
  }

  /** Positions a label beside the ring and within the canvas. */
  #placeOfName(ctx, { member, angle }) {
    const { text, width } = this.#label(ctx, member);
    const edge = this.radius + this.size + 3;
    const [x, y] = [(edge + 6) * Math.cos(angle), (edge + 6) * Math.sin(angle)];
    const side = Math.abs(Math.cos(angle)) < SIDE_MIN ? 0 : Math.sign(Math.cos(angle));
    const left = x + (width * (side - 1)) / 2;
    const most = this.canvas.clientWidth / 2 - 2;
    return { text, width, edge, y, left: Math.max(-most, Math.min(most - width, left)) };
  }

  #cellAt(event) {
    const box = this.canvas.getBoundingClientRect();
    const x = event.clientX - box.left - box.width / 2;
    const y = event.clientY - box.top - box.height / 2;
    let nearest = null;
    let least = NEAR;
    for (const cell of this.#cells) {
      const distance = Math.hypot(cell.x - x, cell.y - y);
      if (cell.member && distance < least) {
        [nearest, least] = [cell, distance];
      }
    }
    return nearest;
  }

  #hover(event) {
    this.#pointer = event;
    const cell = event ? this.#cellAt(event) : null;
    const name = cell?.member.name ?? null;
    if (name !== this.#hovered) {
      this.#hovered = name;
      this.#request();
    }
    this.canvas.classList.toggle("over", cell !== null);
    this.tip.hidden = cell === null;
    if (cell) {
      this.#showTip(cell);
    }
  }

  #showTip({ member, count, x, y }) {
    const others = count > 1 ? ` and ${count - 1} more` : "";
    this.tip.replaceChildren(el("b", {}, visible(fullName(member)) + others),
      ` ${member.status}${member.maintenance ? ", in maintenance" : ""}, phi ${phi(member.phi)}`);
    this.tip.style.left = `${this.canvas.clientWidth / 2 + x}px`;
    this.tip.style.top = `${this.canvas.clientHeight / 2 + y}px`;
    this.tip.classList.toggle("below", y < 0);
  }
}

/** Shows convergence in the centre of the ring. */
export function showAgreement(core, { agree, alive, converged, stable }) {
  const [figure, word, note] = core.children;
  const text = agree === alive ? alive.toLocaleString("en") : `${agree} of ${alive}`;
  core.toggleAttribute("data-long", text.length > FIGURE_CHARS_MAX);
  setText(figure, text);
  setText(word, alive === 1 ? "member" : "in sync");
  setText(note, converged ? `for ${stable}` : "converging");
  for (const [name, value] of [["valuemax", alive], ["valuenow", agree],
    ["valuetext", `${agree} of ${alive} in sync`]]) {
    core.setAttribute(`aria-${name}`, value);
  }
}

/** The largest radius that leaves room for every label. */
function namedRadius(members, width, labelWidth) {
  if (members.length > NAMED_MAX) {
    return Infinity;
  }
  const room = width / 2 - NAME_MARGIN;
  return Math.min(...members.map((member, at) => {
    const side = Math.abs(Math.cos((TURN * at) / members.length - TURN / 4));
    return side < SIDE_MIN ? Infinity : (room - labelWidth(member)) / side;
  }));
}
