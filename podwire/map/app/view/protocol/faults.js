// The injected link faults: a fence for a partition, and a line for each other faulty link.

import { isCut, sessionsOf, someNames, upNodes } from "../../model/protocol/summary.js";
import { counted } from "../../model/text.js";
import { tree } from "../patch.js";
import { arrow, line } from "./shapes.js";

/**
 * @typedef {import("./ring.js").Drawing} Drawing
 * @typedef {import("../../model/protocol/events.js").Link} Link
 * @typedef {{from: string, to: string, link: Link}} Pair Two nodes with a faulty link.
 */

// A fault between all nodes becomes a fence if it affects more links than this.
const MAX_PAIRS = 2;
// More faulty links than this are drawn thin, and summarized.
const MAX_BOLD_LINES = 4;
// Enough for a path through the largest ring. More lines would be a gray area.
const MAX_THIN_LINES = 36;

const wordFor = (/** @type {Link} */ link) => (link.cut ? "cut" : "degraded");
const keyOf = (from, to) => JSON.stringify([from, to].sort());

/** Returns the first and the last index of each run of neighbors on the ring that are in `side`. */
function runsOf(names, side) {
  const isIn = (index) => side.includes(names.at(index % names.length));
  return names.flatMap((_, first) => {
    if (!isIn(first) || isIn(first - 1)) return [];
    let last = first;
    while (isIn(last + 1)) last++;
    return [[first, last]];
  });
}

/**
 * Returns the pairs of nodes that have a link: all on a ring, and else those with a session.
 *
 * @param {Pick<Drawing, "ring" | "state">} drawing
 */
function linksOf({ ring: { names, tiers }, state }) {
  if (tiers) return sessionsOf(state, names).map(({ node, peer }) => [node, peer]);
  return names.flatMap((from, index) => names.slice(index + 1).map((to) => [from, to]));
}

/**
 * Returns the nodes on both sides of a fault, and whether it divides all running nodes.
 *
 * @param {Drawing} drawing
 * @param {Link} link
 */
function sidesOf({ ring, state }, link) {
  const { near, far } = link;
  const ones = ring.names.filter((name) => near.includes(name));
  const others = ring.names.filter((name) => (far ? far.includes(name) : !near.includes(name)));
  const pairs = ones.flatMap((from) =>
    others.filter((to) => to !== from).map((to) => ({ from, to, link })),
  );
  if (ring.tiers) {
    // Most machines of a routed cluster have no link to each other.
    const linked = new Set(linksOf({ ring, state }).map(([from, to]) => keyOf(from, to)));
    const onLinks = pairs.filter(({ from, to }) => linked.has(keyOf(from, to)));
    return { link, ones, others, pairs: onLinks.length ? onLinks : pairs, isFence: false };
  }
  const isSplit = upNodes(state).every((name) => ones.includes(name) !== others.includes(name));
  return { link, ones, others, pairs, isFence: isSplit && pairs.length > MAX_PAIRS };
}

/**
 * @param {Drawing} drawing
 * @param {ReturnType<typeof sidesOf>} sides
 */
function fenceLines({ ring, fences, labels, annotations }, { link, ones, others }) {
  const runs = runsOf(ring.names, ones.length <= others.length ? ones : others);
  const bothWays = link.cut ? "partition" : "links degraded";
  const oneWay = `${wordFor(link)} from ${someNames(ones, 1)} to ${someNames(others, 1)}`;
  const text = link.one_way ? oneWay : bothWays;
  return runs.map(([first, last], index) => {
    const points = ring.fence(first, last);
    if (link.cut) fences.push(...points);
    if (index === 0) {
      const isLabeled = annotations.label("faults", "truth", () => labels.onCurve(points, text));
      if (!isLabeled) annotations.summarize("truth", text);
    } else {
      const side = `side of ${ring.names[runs[0][0]]}`;
      annotations.label("faults", "truth", () => labels.atNode(ring.names[first], side));
    }
    labels.avoid(points);
    return line(points, wordFor(link));
  });
}

/**
 * @param {Drawing} drawing
 * @param {Pair} pair
 */
function pairLine({ ring }, { from, to, link }, weight = "") {
  const points = ring.curve(from, to);
  const name = `${wordFor(link)} ${weight}`;
  const head = weight ? 8 : 14;
  return link.one_way ? tree("g", { class: name }, ...arrow(points, head)) : line(points, name);
}

/**
 * Draws a few faulty links; equal ones share a label.
 *
 * @param {Drawing} drawing
 * @param {Pair[]} pairs
 */
function boldLines(drawing, pairs) {
  const { ring, labels, annotations } = drawing;
  const texts = new Set();
  return pairs.map((pair) => {
    const { from, to, link } = pair;
    const points = ring.curve(from, to);
    const text = link.one_way ? `${wordFor(link)} from ${from} to ${to}` : `link ${wordFor(link)}`;
    if (!texts.has(text)) annotations.label("faults", "truth", () => labels.onCurve(points, text));
    texts.add(text);
    labels.avoid(points);
    return pairLine(drawing, pair);
  });
}

/**
 * Draws many faulty links, or the links that remain if those are fewer.
 *
 * @param {Drawing} drawing
 * @param {Pair[]} pairs
 */
function thinLines(drawing, pairs) {
  const { ring, state, focus, observer, annotations } = drawing;
  const all = linksOf(drawing);
  const intact = all.filter(([from, to]) => !isCut(state, from, to) && !isCut(state, to, from));
  const cutCount = all.length - intact.length;
  const degraded = pairs.filter(({ link }) => !link.cut);
  const degradedCount = new Set(degraded.map(({ from, to }) => keyOf(from, to))).size;
  const showsIntact = intact.length < cutCount && intact.length <= MAX_THIN_LINES;
  if (cutCount) annotations.summarize("truth", `${cutCount} of ${all.length} links cut`);
  if (degradedCount) annotations.summarize("truth", `${counted(degradedCount, "link")} degraded`);

  let drawn = showsIntact ? degraded : pairs;
  if (drawn.length > MAX_THIN_LINES) {
    const node = observer || focus?.node;
    drawn = drawn.filter(({ from, to }) => from === node || to === node);
  }
  return [
    ...(showsIntact ? intact : []).map(([from, to]) => line(ring.curve(from, to), "intact")),
    ...drawn.map((pair) => pairLine(drawing, pair, "thin")),
  ];
}

/** @param {Drawing} drawing */
export function faultLines(drawing) {
  const faults = (drawing.state.links?.links ?? []).map((link) => sidesOf(drawing, link));
  const pairs = faults.flatMap((each) => (each.isFence ? [] : each.pairs));
  return [
    ...faults.flatMap((each) => (each.isFence ? fenceLines(drawing, each) : [])),
    ...(pairs.length > MAX_BOLD_LINES ? thinLines : boldLines)(drawing, pairs),
  ];
}
