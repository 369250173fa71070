// The shapes of the ring, as trees of SVG elements.

import { distance } from "../../model/protocol/geometry.js";
import { tree } from "../patch.js";

/** @typedef {import("../../model/protocol/geometry.js").Point} Point */

const round = (value) => +value.toFixed(1);
const pathThrough = (points) => `M${points.map((point) => point.map(round).join(" ")).join("L")}`;

/** @param {Point[]} points */
export const line = (points, name = "") =>
  tree("path", { class: `stroke ${name}`, d: pathThrough(points) });

/**
 * Returns a line that ends in an arrowhead of `size` pixels, and with `isMutual` also starts in one.
 *
 * @param {Point[]} points
 */
export function arrow(points, size, isMutual = false) {
  const ends = [points, ...(isMutual ? [points.toReversed()] : [])].map((each) => {
    const tip = each[each.length - 1];
    const behind = each.findLast((point) => distance(point, tip) >= size) ?? each[0];
    const scale = size / (distance(behind, tip) || 1);
    const [x, y] = [(behind[0] - tip[0]) * scale, (behind[1] - tip[1]) * scale];
    const corner = (side) => [tip[0] + x + side * y, tip[1] + y - side * x];
    return { tip, base: corner(0), d: `${pathThrough([corner(0.45), tip, corner(-0.45)])}Z` };
  });
  const shaft = points.filter((point) => ends.every(({ tip }) => distance(point, tip) > size));
  const start = isMutual ? [ends[1].base] : [];
  return [
    line([...start, ...shaft, ends[0].base]),
    ...ends.map(({ d }) => tree("path", { class: "head", d })),
  ];
}

/** @param {Point} point */
export const disc = ([x, y], r, name) =>
  tree("circle", { class: name, cx: round(x), cy: round(y), r });

/**
 * Returns the part of a circle between two shares, clockwise from its top.
 *
 * @param {Point} center
 */
export function arc([x, y], radius, from, to, name) {
  if (to - from > 0.999) return disc([x, y], radius, name);
  const at = (share) =>
    [Math.sin, (angle) => -Math.cos(angle)].map((f) => radius * f(2 * Math.PI * share));
  const point = (share) => `${round(x + at(share)[0])} ${round(y + at(share)[1])}`;
  const d = `M${point(from)}A${radius} ${radius} 0 ${Number(to - from > 0.5)} 1 ${point(to)}`;
  return tree("path", { class: name, d });
}

/** @param {Point} point */
export const cross = ([x, y], size) =>
  tree("path", {
    class: "cross",
    d: [1, -1]
      .map((side) =>
        pathThrough([
          [x - size, y - side * size],
          [x + size, y + side * size],
        ]),
      )
      .join(""),
  });

/** @param {Point} point */
export const centeredText = ([x, y], size, text) =>
  tree("text", { x: round(x), y: round(y + 0.35 * size), "font-size": size }, text);

/**
 * Returns the lines of a text, one below the other.
 *
 * @param {Point} point
 */
export function centeredLines([x, y], size, text, pitch = size) {
  const lines = text.split("\n");
  const top = y - ((lines.length - 1) * pitch) / 2;
  return lines.map((each, index) => centeredText([x, top + index * pitch], size, each));
}

/** @param {import("../../model/protocol/labels.js").Box} box */
export const frameOf = ({ x, y, width, height }) =>
  tree("rect", { x: round(x - width / 2), y: round(y - height / 2), width, height, rx: 6 });

/**
 * Returns a label, or nothing if it has found no place.
 *
 * @param {import("../../model/protocol/labels.js").Box | null} box
 */
export function pill(box, size, name) {
  if (!box) return null;
  const { x, y, text } = box;
  return tree("g", { class: `tag-box ${name}` }, frameOf(box), centeredText([x, y], size, text));
}
