// The lasting lines of the ring: faults, routes, doubts, and the way that an update has spread.

import {
  detoursOf,
  opinionText,
  ownDoubts,
  someNames,
  upNodes,
} from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { arrow, line } from "./shapes.js";

/** @typedef {import("./ring.js").Drawing} Drawing */

// More lines of one kind could not be told apart; the Events tab lists the others.
const MAX_DETOURS = 4;
const MAX_DOUBTS = 3;
// The routes of all nodes are drawn for at most this many nodes.
const MAX_MESH = 10;
// A fault between all nodes becomes a fence if it affects more links than this.
const MAX_PAIRS = 2;
const MAX_FAULT_LABELS = 4;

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
 * @param {Drawing} drawing
 * @param {import("../../model/protocol/events.js").Link} link
 * @returns {{points: number[][], text: string, node?: string, isArrow?: boolean}[]}
 */
function curvesOf({ ring, state, fences }, { near, far, cut, one_way }) {
  const ones = ring.names.filter((name) => near.includes(name));
  const others = ring.names.filter((name) => (far ? far.includes(name) : !near.includes(name)));
  const pairs = ones.flatMap((one) =>
    others.flatMap((other) => (one === other ? [] : [[one, other]])),
  );
  const word = cut ? "cut" : "degraded";
  const oneWay = (from, to) => `${word} from ${someNames(from, 1)} to ${someNames(to, 1)}`;
  const isSplit = upNodes(state).every((name) => ones.includes(name) !== others.includes(name));
  if (pairs.length <= MAX_PAIRS || !isSplit)
    return pairs.map(([one, other]) => ({
      points: ring.curve(one, other),
      text: one_way ? oneWay([one], [other]) : `link ${word}`,
      isArrow: one_way,
    }));
  const side = ones.length <= others.length ? ones : others;
  const runs = runsOf(ring.names, side);
  const bothWays = cut ? "partition" : "links degraded";
  const text = one_way ? oneWay(ones, others) : bothWays;
  return runs.map(([first, last], index) => {
    const points = ring.fence(first, last);
    if (cut) fences.push(...points);
    if (!index) return { points, text };
    return { points, text: `side of ${ring.names[runs[0][0]]}`, node: ring.names[first] };
  });
}

/** @param {Drawing} drawing */
export function faultLines(drawing) {
  const { state, labels, show } = drawing;
  return (state.links?.links ?? []).flatMap((link) =>
    curvesOf(drawing, link).map(({ points, text, node, isArrow }, index, all) => {
      if (index < MAX_FAULT_LABELS)
        show((node && labels.atNode(node, text)) || labels.onCurve(points, text), "truth");
      labels.avoid(points);
      const name = `${link.cut ? "cut" : "degraded"} ${all.length > 8 ? "thin" : ""}`;
      return isArrow ? tree("g", { class: name }, ...arrow(points, 14)) : line(points, name);
    }),
  );
}

/** @param {Drawing} drawing */
export function directLines({ state, ring, observer, viewers }) {
  if (!observer && ring.names.length > MAX_MESH) return [];
  const isDirect = (from, to) => state.members.get(from)?.routes.get(to)?.via === to;
  const peersOf = (from) => ring.names.filter((to) => to !== from && isDirect(from, to));
  if (observer) {
    const route = (to) => tree("g", { class: "own" }, ...arrow(ring.curve(observer, to), 8));
    return peersOf(observer).map(route);
  }
  return viewers.flatMap((from) =>
    peersOf(from)
      .filter((to) => from < to || !viewers.includes(to) || !isDirect(to, from))
      .map((to) => line(ring.curve(from, to))),
  );
}

/** @param {Drawing} drawing */
export function detourLines({ state, ring, observer, viewers, labels, show }) {
  const detours = detoursOf(state, viewers).filter(({ hops }) => ring.has(...hops));
  const shown = observer ? detours : detours.slice(0, MAX_DETOURS);
  const relays = shown.flatMap(({ hops, to }) => hops.slice(1).filter((hop) => hop !== to));
  for (const relay of new Set(relays)) show(labels.atNode(relay, "relay"), "detour");
  return shown.map(({ hops, to, isMutual }, rank) => {
    const legs = hops
      .slice(1)
      .map((hop, index) => ring.curve(hops[index], hop, isMutual ? 0 : 0.6));
    const longest = legs.reduce((one, other) => (spanOf(other) > spanOf(one) ? other : one));
    const text = `${hops[0]} ${isMutual ? "↔" : "→"} ${to} via ${hops[1]}`;
    if (rank < MAX_DETOURS) show(labels.onCurve(longest, text), "detour");
    legs.forEach((points) => labels.keepClear(points));
    // Only the ends have arrowheads, so that the legs read as one line.
    const shapes = legs.flatMap((points, index) => {
      if (index === legs.length - 1) return arrow(points, 15);
      return index === 0 && isMutual ? arrow(points.toReversed(), 15) : [line(points)];
    });
    const joints = legs.slice(1).map((points, index) => {
      const incoming = legs[index][legs[index].length - 1];
      return line([incoming, ring.place(hops[index + 1]), points[0]], "joint");
    });
    const halos = legs.map((points) => line(points, "halo"));
    return tree("g", { "data-hops": hops.join(" ") }, ...halos, ...shapes, ...joints);
  });
}

const spanOf = (points) =>
  Math.hypot(points[0][0] - points.at(-1)[0], points[0][1] - points.at(-1)[1]);

/** @param {Drawing} drawing */
export function doubtLines({ state, ring, viewers, labels, show }) {
  const doubts = ownDoubts(state, viewers).filter(({ peer }) => ring.has(peer));
  return doubts.slice(0, MAX_DOUBTS).map(({ node, peer, state: word = "" }) => {
    const points = ring.curve(node, peer, -1.2);
    const sentence = doubts.length === 1 && `${node} ${opinionText(peer, word)}`;
    const box = sentence && labels.onCurve(points, sentence, 0.4);
    show(box || labels.onCurve(points, opinionText("it", word), 0.4), "warn solid");
    const attributes = { class: "warn", "data-hops": `${node} ${peer}` };
    return tree("g", attributes, line(points, "halo"), ...arrow(points, 14));
  });
}

/** @param {Drawing} drawing */
export function spreadLines({ ring, observer, update }) {
  return [...(update?.knowers.values() ?? [])]
    .filter(
      ({ node, source }) =>
        source !== node && ring.has(source, node) && (!observer || node === observer),
    )
    .map(({ node, source }) =>
      tree("g", { "data-hops": `${source} ${node}` }, ...arrow(ring.curve(source, node, 1), 10)),
    );
}
