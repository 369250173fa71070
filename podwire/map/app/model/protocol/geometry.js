// Places nodes on a ring, and finds curves between them that touch no other node.

/** @typedef {number[]} Point The x and the y. */

const MAX_RADIUS = 36;
// The free pixels above and below the ring, and beside it, for the nodes' tags.
const MARGIN = { x: 150, y: 32 };
const MAX_ASPECT = 1.7;
// A node's share of the distance to its neighbor.
const NODE_SHARE = 0.64;
/** A node's rim, timer and halo extend this far beyond its radius. */
export const RIM = 7;
// A shorter curve has no room for its arrowhead and its label.
const MIN_LENGTH = 60;
const SAMPLES = 28;
// How far a curve's control point may be pulled towards the center, in order of preference.
const PULLS = [0.15, 0.3, 0.45, 0.6, 0.8, 1];

/** Returns the smallest area in which a ring of so many nodes is legible. */
export const leastSize = (count) => ({
  width: Math.min(640, 500 + 20 * count),
  height: Math.min(420, 200 + 20 * count),
});

export const distance = (from, to) => Math.hypot(to[0] - from[0], to[1] - from[1]);

/** @returns {Point} */
const between = (from, to, share) => from.map((value, axis) => value + (to[axis] - value) * share);

/**
 * Returns the point at a share of a curve.
 *
 * @param {Point[]} points
 */
export function pointAt(points, share) {
  const position = share * (points.length - 1);
  const index = Math.min(Math.floor(position), points.length - 2);
  return between(points[index], points[index + 1], position - index);
}

/**
 * Returns the part of a curve between two shares.
 *
 * @param {Point[]} points
 */
export function partOf(points, from, to) {
  const last = points.length - 1;
  const inner = points.filter((_, index) => index > from * last && index < to * last);
  return [pointAt(points, from), ...inner, pointAt(points, to)];
}

/** Returns `count` points at equal distances on an ellipse, clockwise from its top. */
function spaced(center, radiusX, radiusY, count) {
  const [x, y] = center;
  const fine = Array.from({ length: 1441 }, (_, index) => {
    const angle = (index * Math.PI) / 720;
    return [x + radiusX * Math.sin(angle), y - radiusY * Math.cos(angle)];
  });
  let total = 0;
  const lengths = fine.map((point, index) => (total += distance(point, fine[index - 1] ?? point)));
  const at = (index) => fine[lengths.findIndex((length) => length >= (total * index) / count)];
  return Array.from({ length: count }, (_, index) => at(index));
}

export class Ring {
  /** @type {Map<string, Point[]>} At most a few lanes for each pair of nodes. */
  #curves = new Map();

  /** @param {string[]} names */
  constructor(names, width, height) {
    this.names = names;
    this.width = width;
    this.height = height;
    /** @type {string[][] | undefined} Only in the subclass that has rows. */
    this.tiers = undefined;
    /** @type {Point} */
    this.center = [width / 2, height / 2];
    const ellipse = (radius) => {
      // In a narrow area, the ring is a circle, which gives up half of the margins beside it.
      const radiusY = Math.min(height / 2 - MARGIN.y, (width - MARGIN.x) / 2) - radius;
      const radiusX = Math.max(
        radiusY,
        Math.min(MAX_ASPECT * radiusY, width / 2 - MARGIN.x - radius),
      );
      // Every second point lies in a gap between two nodes.
      return spaced(this.center, radiusX, radiusY, 2 * Math.max(2, names.length));
    };
    const [first, , second] = ellipse(MAX_RADIUS / 2);
    const pitch = distance(first, second);
    this.radius = Math.floor(Math.min(MAX_RADIUS, (NODE_SHARE * pitch) / 2, pitch / 2 - RIM - 1));
    const points = ellipse(this.radius);
    /** @type {Map<string, Point>} */
    this.places = new Map(names.map((name, index) => [name, points[2 * index]]));
    this.gaps = points.filter((_, index) => index % 2);
  }

  has(...names) {
    return names.every((name) => this.places.has(name));
  }

  /** @returns {Point} */
  place(name) {
    return this.places.get(name) ?? this.center;
  }

  /** Returns the curve from rim to rim; lanes other than 0 run beside it, to the right. */
  curve(from, to, lane = 0) {
    const key = JSON.stringify([from, to, lane]);
    const found =
      this.#curves.get(key) ?? this.#search(this.place(from), this.place(to), lane, true);
    this.#curves.set(key, found);
    return found;
  }

  /** Returns the line that separates the nodes from index `first` to `last` from all others. */
  fence(first, last) {
    const count = this.names.length;
    const [from, to] = [first + count - 1, last].map((index) => this.gaps[index % count]);
    const key = JSON.stringify([first, last]);
    const found = this.#curves.get(key) ?? this.#search(from, to, 0, false);
    this.#curves.set(key, found);
    const beyond = (point) =>
      between(point, this.center, -this.radius / distance(point, this.center));
    return [beyond(from), ...found, beyond(to)];
  }

  /**
   * Returns the control points that a curve may have, in order of preference.
   *
   * @param {Point} middle The middle of the straight line.
   * @param {Point} _right The direction to the right of that line.
   */
  controlPoints(middle, _right) {
    return PULLS.map((pull) => between(middle, this.center, pull));
  }

  /** A shorter curve is bent further if possible. */
  get minLength() {
    return MIN_LENGTH;
  }

  #search(from, to, lane, isTrimmed) {
    const length = distance(from, to);
    const right = [(from[1] - to[1]) / length, (to[0] - from[0]) / length];
    const shift = lane * Math.min(26, length / 8);
    const others = [...this.places.values()].filter((point) => point !== from && point !== to);
    const candidates = this.controlPoints(between(from, to, 0.5), right).map(([x, y]) => {
      const control = [x + shift * right[0], y + shift * right[1]];
      const at = (share) =>
        between(between(from, control, share), between(control, to, share), share);
      const [start, end] = isTrimmed ? [this.#leaving(at, 0), this.#leaving(at, 1)] : [0, 1];
      return Array.from({ length: SAMPLES + 1 }, (_, i) =>
        at(start + ((end - start) * i) / SAMPLES),
      );
    });
    const isClear = (point) => others.every((other) => distance(point, other) > this.radius + RIM);
    const isLong = (points) => 2 * distance(points[0], pointAt(points, 0.5)) >= this.minLength;
    const usable = candidates.filter((points) => points.every(isClear));
    return usable.find(isLong) ?? usable.at(-1) ?? candidates[candidates.length - 1];
  }

  /** Returns where a curve crosses the rim of the node at its end 0 or 1. */
  #leaving(at, end) {
    let [inside, outside] = [end, 0.5];
    for (let step = 0; step < 12; step++) {
      const middle = (inside + outside) / 2;
      if (distance(at(middle), at(end)) < this.radius + RIM) inside = middle;
      else outside = middle;
    }
    return outside;
  }
}
