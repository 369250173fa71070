// Names that fit into nodes, and places for labels that cover neither a node nor each other.

import { RIM, distance, pointAt } from "./geometry.js";

/**
 * @typedef {import("./geometry.js").Point} Point
 * @typedef {(text: string, size: number) => number} Measure Returns the width of a text.
 * @typedef {{x: number, y: number, width: number, height: number, text: string}} Box By its center.
 */

export const LABEL_SIZE = 13;
export const NOTE_SIZE = 12;
// The height of a label, and what each further line adds.
const HEIGHT = 21;
export const LINE_HEIGHT = 15;
const PADDING = 7;
const GAP = 2;
// The directions in which a node's tag is tried, in radians from the outward one.
const TURNS = [0, 0.35, -0.35, 0.7, -0.7, 1.1, -1.1, 1.5, -1.5];
// A note is larger, and may also stand on the inner side.
const NOTE_TURNS = [...TURNS, 1.9, -1.9, 2.3, -2.3, 2.7, -2.7, Math.PI];
// The least distance between a note and any other node than its own.
const NOTE_GAP = 24;
const NAME_SIZES = [16, 15, 14, 13, 12];

/**
 * Returns the text inside each node: its name, the part that differs, its name in two lines, its
 * initial and number, or else its position.
 *
 * @param {string[]} names
 * @param {number} radius
 * @param {Measure} measure
 */
export function shortNames(names, radius, measure) {
  const prefixes = [...(names[0] ?? "").matchAll(/[-._]/g)].map(({ input, index }) =>
    input.slice(0, index + 1),
  );
  const prefix = prefixes.findLast((each) => names.every((name) => name.startsWith(each))) ?? "";
  const positions = names.map((_, index) => String(index + 1));
  const initials = names.map((name) => name[0] + name.replace(/^\D*/, ""));
  const stacked = names.map((name) => name.replace(/-(?=\d+$)/, "\n"));
  const choices = [names, names.map((name) => name.slice(prefix.length)), stacked];
  if (new Set(initials).size === names.length) choices.push(initials);
  for (const texts of choices) {
    const lines = texts.flatMap((text) => text.split("\n"));
    const fits = (size) => lines.every((text) => measure(text, size) <= 2 * radius - 8);
    const size = (texts === stacked ? NAME_SIZES.slice(-1) : NAME_SIZES).find(fits);
    const isComplete = texts === names || texts === stacked;
    if (size) return { texts, size, isPosition: false, isComplete };
  }
  return { texts: positions, size: 12, isPosition: true, isComplete: false };
}

/** Returns the distance between a box and a point. */
const gapTo = ({ x, y, width, height }, /** @type {Point} */ [toX, toY]) =>
  Math.hypot(
    Math.max(0, Math.abs(toX - x) - width / 2),
    Math.max(0, Math.abs(toY - y) - height / 2),
  );

/** Gives each label the first free place; so the most important ones must come first. */
export class Labels {
  /** @type {Box[]} */
  #taken = [];
  /** @type {Point[]} */
  #avoided = [];
  #ring;
  #measure;

  /**
   * @param {import("./geometry.js").Ring} ring
   * @param {Measure} measure
   */
  constructor(ring, measure) {
    this.#ring = ring;
    this.#measure = measure;
  }

  /** Places the first of the texts that fits next to a node, preferably outside the ring. */
  atNode(name, ...texts) {
    return this.#first(texts, this.#around(name, TURNS));
  }

  /** The same for a note, which has smaller text, and must not seem to be another node's. */
  noteAtNode(name, ...texts) {
    const ring = this.#ring;
    const others = ring.names.filter((each) => each !== name).map((each) => ring.place(each));
    const around = this.#around(name, NOTE_TURNS);
    const placesFor = (width, height) =>
      around(width, height).filter(([x, y]) =>
        others.every((other) => gapTo({ x, y, width, height }, other) > ring.radius + NOTE_GAP),
      );
    return this.#first(texts, placesFor, NOTE_SIZE);
  }

  /** Returns the function that lists the places around a node for a box of some size. */
  #around(name, turns) {
    const { center, radius } = this.#ring;
    const [x, y] = this.#ring.place(name);
    const outward = Math.atan2(y - center[1], x - center[0]);
    return (width, height) =>
      turns.map((turn) => {
        const [right, down] = [Math.cos(outward + turn), Math.sin(outward + turn)];
        const reach = radius + RIM + GAP;
        // The box's nearest point lies on the ray from the node.
        const side = (part) => Math.max(-1, Math.min(1, 4 * part));
        return [
          x + reach * right + (side(right) * width) / 2,
          y + reach * down + (side(down) * height) / 2,
        ];
      });
  }

  /**
   * Places a text on a curve, near the given share of it.
   *
   * @param {Point[]} points
   */
  onCurve(points, text, share = 0.5) {
    const shares = [0, -0.1, 0.1, -0.2, 0.2, -0.3, 0.3].map((offset) => share + offset);
    const on = shares
      .filter((each) => each > 0.05 && each < 0.9)
      .map((each) => pointAt(points, each));
    const [x, y] = pointAt(points, share);
    const { center } = this.#ring;
    const length = distance([x, y], center) || 1;
    const [right, down] = [(center[0] - x) / length, (center[1] - y) / length];
    const beside = (width) =>
      [1, -1].map((side) => [x + (side * right * width) / 2, y + side * down * HEIGHT * 0.8]);
    // A label on a short curve would hide it.
    const isShort = (width) => distance(points[0], points[points.length - 1]) < width + 40;
    return this.#first([text], (width) =>
      isShort(width) ? [...beside(width), ...on] : [...on, ...beside(width)],
    );
  }

  /** Places a text in the middle of the ring. */
  atCenter(text) {
    return this.#first([text], () => [this.#ring.center]);
  }

  /** Keeps later labels away from a symbol. */
  reserve(point, size) {
    const [x, y] = point;
    this.#taken.push({ x, y, width: size, height: size, text: "" });
  }

  /**
   * Keeps later labels off a curve.
   *
   * @param {Point[]} points
   */
  keepClear(points) {
    for (const point of points) this.reserve(point, 4);
  }

  /**
   * Keeps later labels off a curve if they have another place.
   *
   * @param {Point[]} points
   */
  avoid(points) {
    this.#avoided.push(...points);
  }

  /** @returns {Box | null} */
  #first(texts, placesFor, size = LABEL_SIZE) {
    for (const text of texts) {
      // With all digits equally wide, a countdown stays in its place.
      const lines = text.replace(/\d/g, "0").split("\n");
      const widths = lines.map((line) => this.#measure(line, size));
      const width = Math.ceil(Math.max(...widths)) + 2 * PADDING;
      const height = HEIGHT + (lines.length - 1) * LINE_HEIGHT;
      const boxes = placesFor(width, height).map(([x, y]) => ({ x, y, width, height, text }));
      const free = boxes.filter((each) => this.#isFree(each));
      const isClear = ({ x, y }) =>
        this.#avoided.every(
          ([toX, toY]) => Math.abs(toX - x) > width / 2 + GAP || Math.abs(toY - y) > height / 2,
        );
      const box = free.find(isClear) ?? free[0];
      if (!box) continue;
      this.#taken.push(box);
      return box;
    }
    return null;
  }

  /** @param {Box} box */
  #isFree(box) {
    const { x, y, width, height } = box;
    const ring = this.#ring;
    const isApart = (other) =>
      Math.abs(other.x - x) >= (other.width + width) / 2 + GAP ||
      Math.abs(other.y - y) >= (other.height + height) / 2 + GAP;
    return (
      Math.min(x, ring.width - x) >= width / 2 + 1 &&
      Math.min(y, ring.height - y) >= height / 2 + 1 &&
      [...ring.places.values()].every((point) => gapTo(box, point) >= ring.radius + RIM - 1) &&
      this.#taken.every(isApart)
    );
  }
}
