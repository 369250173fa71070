// The lasting lines of the ring: routes, doubts, and the way that an update has spread.

import { splitByFocus, subjectOf } from "../../model/protocol/focus.js";
import { detoursOf, opinionText, ownDoubts } from "../../model/protocol/summary.js";
import { counted } from "../../model/text.js";
import { tree } from "../patch.js";
import { arrow, disc, line } from "./shapes.js";

/**
 * @typedef {import("./ring.js").Drawing} Drawing
 * @typedef {ReturnType<typeof detoursOf>[number]} Detour
 */

// Both directions between two nodes. More bold lines of one kind could not be told apart.
const MAX_BOLD_LINES = 2;
// The routes of all nodes are drawn for at most this many nodes.
export const MAX_MESH = 10;
// A detour's label names this many relays; the Events tab names all.
const MAX_NAMED_RELAYS = 2;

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

/** @param {Detour} detour */
const relaysOf = ({ hops, to }) => hops.slice(1).filter((hop) => hop !== to);

/**
 * Labels a detour, and its relays if all of them can have a label.
 *
 * @param {Drawing} drawing
 * @param {Detour} detour
 * @param {number[][][]} legs
 */
function labelDetour({ labels, annotations }, detour, legs) {
  const relays = relaysOf(detour);
  if (relays.length <= annotations.remaining("nodes"))
    for (const relay of relays)
      annotations.label("nodes", "detour", () => labels.atNode(relay, "relay"));
  const via = relays.length > MAX_NAMED_RELAYS ? `${relays.length} relays` : relays.join(", ");
  const text = `${detour.hops[0]} ${detour.isMutual ? "↔" : "→"} ${detour.to} via ${via}`;
  const longest = legs.reduce((one, other) => (spanOf(other) > spanOf(one) ? other : one));
  const place = () => labels.onCurve(longest, text) ?? labels.atCenter(text);
  annotations.label("lines", "detour", place);
}

/**
 * Draws the detours, each through all its relays. Of many, it draws the one in focus or the longest.
 *
 * @param {Drawing} drawing
 */
export function detourLines(drawing) {
  const { state, ring, viewers, focus, labels, annotations } = drawing;
  const detours = detoursOf(state, viewers).filter(({ hops }) => ring.has(...hops));
  const isInFocus = ({ hops, to }) =>
    focus?.kind === "route" && [hops[0], to].every((end) => [focus.node, focus.peer].includes(end));
  const { drawn, rest } = splitByFocus(detours, MAX_BOLD_LINES, (detour) =>
    isInFocus(detour) ? ring.names.length + 2 : detour.hops.length,
  );
  if (rest.length) annotations.summarize("detour", counted(rest.length, "more detour"));
  return drawn.map((detour, rank) => {
    const { hops, isMutual } = detour;
    const legs = hops
      .slice(1)
      .map((hop, index) => ring.curve(hops[index], hop, isMutual ? 0 : 0.6));
    if (rank === 0) labelDetour(drawing, detour, legs);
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
    const marks = relaysOf(detour).map((name) => disc(ring.place(name), ring.radius + 5, "relay"));
    return tree("g", { "data-hops": hops.join(" ") }, ...halos, ...shapes, ...joints, ...marks);
  });
}

const spanOf = (points) =>
  Math.hypot(points[0][0] - points.at(-1)[0], points[0][1] - points.at(-1)[1]);

/**
 * Draws the doubts. Of many, it draws only one about the node in focus.
 *
 * @param {Drawing} drawing
 */
export function doubtLines({ state, ring, viewers, focus, labels, annotations }) {
  const doubts = ownDoubts(state, viewers).filter(({ peer }) => ring.has(peer));
  const { drawn, rest } = splitByFocus(doubts, MAX_BOLD_LINES, ({ node, peer }) =>
    peer === subjectOf(focus) ? 1 + Number(node === focus?.node) : 0,
  );
  const noun = drawn.length ? "more direct suspicion" : "direct suspicion";
  if (rest.length) annotations.summarize("warn", counted(rest.length, noun));
  return drawn.map(({ node, peer, state: word = "" }) => {
    const points = ring.curve(node, peer, -1.2);
    const place = (text) => labels.onCurve(points, text, 0.4);
    annotations.label(
      "lines",
      "warn solid",
      () => place(`${node} ${opinionText(peer, word)}`) ?? place(opinionText("it", word)),
    );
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
