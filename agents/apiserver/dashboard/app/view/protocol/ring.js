// Draws a protocol's state at one moment. Faults, the truth, are in ink; beliefs are in color.

import { Ring } from "../../model/protocol/geometry.js";
import { LABEL_SIZE, Labels } from "../../model/protocol/labels.js";
import { runningTimers, spreadingUpdate, upNodes } from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { detourLines, directLines, doubtLines, faultLines, spreadLines } from "./lines.js";
import { messageLines } from "./messages.js";
import { nodeShapes, tagNodes } from "./nodes.js";
import { pill } from "./shapes.js";

/**
 * @typedef {object} Drawing What the parts of the picture are drawn from.
 * @property {import("../../model/protocol/state.js").ProtocolState} state
 * @property {Ring} ring
 * @property {number} time
 * @property {string} observer The node whose beliefs are shown, or "" for those of all.
 * @property {string[]} viewers The observer, or else all running nodes.
 * @property {ReturnType<typeof runningTimers>} timers
 * @property {import("../../model/protocol/state.js").Update | undefined} update
 * @property {import("../../model/protocol/labels.js").Measure} measure
 * @property {number[][]} fences The points of the lines that separate the sides of partitions.
 * @property {Labels} labels
 * @property {(box: import("../../model/protocol/labels.js").Box | null, name: string) => void} show
 *   Draws a label that has been placed, above all lines.
 */

/**
 * Returns the node on the ring that a selection names, or "".
 *
 * @param {import("../../model/protocol/state.js").ProtocolState} state
 */
export const observerOf = (state, selected) =>
  state.nodes.find((name) => selected === `machine/${name}`) ?? "";

/**
 * Returns the picture of a history at a time.
 *
 * @param {import("../../model/history.js").History} history
 * @param {number} time
 * @param {Ring} ring
 * @param {{selected: string, isStill: boolean, measure: Drawing["measure"]}} options
 */
export function ringPicture(history, time, ring, { selected, isStill, measure }) {
  const state = history.stateAt(time);
  const observer = observerOf(state, selected);
  const viewers = observer ? [observer] : upNodes(state);
  /** @type {(import("../patch.js").Tree | null)[]} */
  const pills = [];
  /** @type {Drawing} */
  const drawing = {
    ...{ state, ring, time, observer, viewers, measure },
    timers: runningTimers(state, viewers, time),
    update: spreadingUpdate(state, time),
    fences: [],
    labels: new Labels(ring, measure),
    show: (box, name) => pills.push(pill(box, LABEL_SIZE, name)),
  };
  // The order of these calls is the priority of their labels.
  tagNodes(drawing);
  const faults = faultLines(drawing);
  const doubts = doubtLines(drawing);
  const detours = detourLines(drawing);
  const messages = messageLines(drawing, history, isStill);
  const layers = {
    direct: directLines(drawing),
    spread: spreadLines(drawing),
    ...{ faults, messages, detours, doubts },
    nodes: nodeShapes(drawing),
    labels: pills,
  };
  const { width, height } = ring;
  const viewBox = `0 0 ${width} ${height}`;
  return tree(
    "svg",
    { class: "ring", width, height, viewBox, role: "group", "aria-label": "Nodes" },
    ...Object.entries(layers).map(([name, shapes]) => tree("g", { class: name }, ...shapes)),
  );
}
