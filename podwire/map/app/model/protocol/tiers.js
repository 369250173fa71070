// Places the machines of a routed cluster in rows: the nodes, and below them each tier of routers.

import { Ring } from "./geometry.js";

/** @typedef {import("./geometry.js").Point} Point */

const MAX_RADIUS = 34;
// The free pixels above the first row and below the last, and beside the rows, for tags.
const MARGIN = { x: 40, y: 26 };
// A machine's share of the distance to its neighbor in a row, and to the next row.
const SHARE = { x: 0.72, y: 0.6 };
const MAX_PITCH = 230;
// How far a curve may bend away from the straight line, in radii, in order of preference.
const BENDS = [0, 1.5, -1.5, 3, -3, 4.5, -4.5];
const LEAST = { width: 640, pitchX: 44, pitchY: 60 };

/**
 * Returns the smallest area in which rows of machines are legible.
 *
 * @param {string[][]} tiers
 */
export const leastSizeOfTiers = (tiers) => ({
  width: Math.max(LEAST.width, ...tiers.map(({ length }) => length * LEAST.pitchX + 2 * MARGIN.x)),
  height: tiers.length * LEAST.pitchY + MARGIN.y,
});

/** Has the methods of a ring, so the same code draws both. */
export class Tiers extends Ring {
  /** @param {string[][]} tiers The names in each row, from the top and from the left. */
  constructor(tiers, width, height) {
    super(tiers.flat(), width, height);
    this.tiers = tiers;
    const pitchOf = ({ length }) => Math.min(MAX_PITCH, (width - 2 * MARGIN.x) / length);
    const usableHeight = height - 2 * MARGIN.y;
    // The rows take their pitches and one diameter.
    const diameter = (SHARE.y * usableHeight) / (tiers.length - 1 + SHARE.y);
    const diameters = [2 * MAX_RADIUS, diameter, ...tiers.map((row) => SHARE.x * pitchOf(row))];
    this.radius = Math.floor(Math.min(...diameters) / 2);
    const pitchY = (usableHeight - 2 * this.radius) / Math.max(1, tiers.length - 1);
    this.places = new Map();
    for (const [rank, row] of tiers.entries())
      for (const [index, name] of row.entries()) {
        const x = width / 2 + (index - (row.length - 1) / 2) * pitchOf(row);
        this.places.set(name, [x, MARGIN.y + this.radius + rank * pitchY]);
      }
  }

  /**
   * @param {Point} middle
   * @param {Point} right
   */
  controlPoints([x, y], right) {
    // Of two equal bends, that towards the center comes first, and stays inside the picture.
    const side = Math.sign((this.center[0] - x) * right[0] + (this.center[1] - y) * right[1]) || 1;
    const distances = BENDS.map((bend) => side * bend * this.radius);
    return distances.map((each) => [x + each * right[0], y + each * right[1]]);
  }

  get minLength() {
    return 0;
  }
}
