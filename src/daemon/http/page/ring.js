// Geometry and drawing primitives for the cluster diagram.

/** The largest marker radius, in pixels. */
export const MARK_MAX = 9;
export const TURN = 2 * Math.PI;

/** Preferred and minimum spacing between members, in pixels. */
const PITCH = 13;
const PITCH_MIN = 4;
/** The inner edge of the ring, as a fraction of its radius. */
const INNER = 0.56;

/**
 * Positions `count` members on one circle, or on concentric circles if they do not fit. Returns
 * fewer positions than members if even those are full.
 */
export function placed(count, radius) {
  if (count === 0) {
    return { places: [], size: MARK_MAX };
  }
  let pitch = PITCH;
  while (pitch > PITCH_MIN && roomOf(pitch, radius) < count) {
    pitch -= 0.25;
  }
  const wanted = Math.min(count, roomOf(pitch, radius));
  const radii = [];
  for (let room = 0, at = radius; room < wanted && at > 0; at -= pitch) {
    radii.push(at);
    room += capacity(at, pitch);
  }
  const sum = radii.reduce((total, at) => total + at, 0);
  const places = [];
  radii.forEach((at, circleNumber) => {
    const rest = wanted - places.length;
    const last = circleNumber === radii.length - 1;
    const share = last ? rest : Math.min(rest, Math.round((wanted * at) / sum));
    for (let number = 0; number < share; number += 1) {
      const turn = (number + 0.5 * (circleNumber % 2)) / share;
      const angle = TURN * turn - TURN / 4;
      places.push({ turn, angle, x: at * Math.cos(angle), y: at * Math.sin(angle) });
    }
  });
  places.sort((a, b) => a.turn - b.turn);
  const distance = radii.length > 1 ? pitch : (TURN * radius) / count;
  return { places, size: Math.max(1.5, Math.min(MARK_MAX, 0.36 * distance)) };
}

/** The number of positions on one circle. */
function capacity(radius, pitch) {
  return Math.max(1, Math.floor((TURN * radius) / pitch));
}

/** The number of positions on all circles. */
function roomOf(pitch, radius) {
  let room = 0;
  for (let at = radius; at >= INNER * radius; at -= pitch) {
    room += capacity(at, pitch);
  }
  return room;
}

/** A distinct shape for each status, so that colour is not the only cue. */
export const MARKS = {
  alive: (ctx, x, y, size) => {
    ctx.moveTo(x + size, y);
    ctx.arc(x, y, size, 0, TURN);
  },
  suspect: (ctx, x, y, size) => {
    ctx.moveTo(x, y - 1.15 * size);
    ctx.lineTo(x + 1.1 * size, y + 0.85 * size);
    ctx.lineTo(x - 1.1 * size, y + 0.85 * size);
    ctx.closePath();
  },
  dead: (ctx, x, y, size) => {
    const half = 0.75 * size;
    ctx.moveTo(x - half, y - half);
    ctx.lineTo(x + half, y + half);
    ctx.moveTo(x + half, y - half);
    ctx.lineTo(x - half, y + half);
  },
  left: (ctx, x, y, size) => {
    ctx.moveTo(x + 0.8 * size, y);
    ctx.arc(x, y, 0.8 * size, 0, TURN);
  },
};

/** A curve from one cell to another that goes round the middle. */
export function bent(from, to, radius) {
  let turn = to.angle - from.angle;
  turn -= TURN * Math.round(turn / TURN);
  const at = 0.74 * radius;
  const corner = (part) => {
    const angle = from.angle + turn * part;
    return [at * Math.cos(angle), at * Math.sin(angle)];
  };
  return [[from.x, from.y], corner(0.3), corner(0.7), [to.x, to.y]];
}

/** The point at parameter `part` of a Bézier curve. */
export function along([a, b, c, d], part) {
  const rest = 1 - part;
  const mix = (at) => rest ** 3 * a[at] + 3 * rest ** 2 * part * b[at]
    + 3 * rest * part ** 2 * c[at] + part ** 3 * d[at];
  return [mix(0), mix(1)];
}

/** Draws an arrowhead at the edge of the target's marker. */
export function arrow(ctx, curve, colour, size) {
  const [, , [cx, cy], [x, y]] = curve;
  const angle = Math.atan2(y - cy, x - cx);
  const gap = Math.min(MARK_MAX, size) + 4;
  ctx.save();
  ctx.translate(x - gap * Math.cos(angle), y - gap * Math.sin(angle));
  ctx.rotate(angle);
  ctx.fillStyle = colour;
  ctx.beginPath();
  ctx.moveTo(0, 0);
  ctx.lineTo(-7, -4);
  ctx.lineTo(-7, 4);
  ctx.fill();
  ctx.restore();
}

export function circle(ctx, x, y, radius) {
  ctx.beginPath();
  ctx.arc(x, y, radius, 0, TURN);
}
