// Draws a protocol's state at one moment. Faults, the truth, are in ink; beliefs are in color.

import { focusOf } from "../../model/protocol/focus.js";
import { Ring } from "../../model/protocol/geometry.js";
import { Labels } from "../../model/protocol/labels.js";
import { drawsSessions } from "../../model/protocol/standing.js";
import { runningTimers, spreadingUpdate, upNodes } from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { Annotations } from "./annotations.js";
import { faultLines } from "./faults.js";
import { detourLines, directLines, doubtLines, spreadLines } from "./lines.js";
import { messageLines } from "./messages.js";
import { nodeShapes, tagBeliefs, tagStoppedNodes } from "./nodes.js";
import { sessionLines } from "./sessions.js";
import { sessionNotes, subnetNotes } from "./standing.js";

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
 * @property {import("../../model/protocol/events.js").Event | null} focus
 * @property {Labels} labels Finds places for labels.
 * @property {Annotations} annotations
 */

/**
 * Returns the node on the ring that a selection names, or "".
 *
 * @param {import("../../model/protocol/state.js").ProtocolState} state
 */
export const observerOf = (state, selected) =>
  state.nodes.find((name) => selected === `machine/${name}`) ?? "";

/**
 * Returns the picture of a history at a time, and the summary of what it leaves without a label.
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
  const annotations = new Annotations();
  /** @type {Drawing} */
  const drawing = {
    ...{ state, ring, time, observer, viewers, measure, annotations },
    focus: focusOf(state, time),
    timers: runningTimers(state, viewers, time, history.protocol?.sessionTimers),
    update: spreadingUpdate(state, time),
    fences: [],
    labels: new Labels(ring, measure),
  };
  // The order of these calls is the priority of their labels.
  tagBeliefs(drawing);
  const hasSessions = drawsSessions(history.protocol);
  const sessions = hasSessions ? sessionLines(drawing) : [];
  const faults = faultLines(drawing);
  tagStoppedNodes(drawing);
  const doubts = doubtLines(drawing);
  const detours = detourLines(drawing);
  const messages = messageLines(drawing, history, isStill);
  const notes = subnetNotes(drawing);
  if (history.protocol?.sessionTimers) notes.push(...sessionNotes(drawing));
  const layers = {
    direct: hasSessions ? [] : directLines(drawing),
    sessions,
    notes,
    spread: spreadLines(drawing),
    ...{ faults, messages, detours, doubts },
    nodes: nodeShapes(drawing),
    labels: annotations.pills,
  };
  const { width, height } = ring;
  const viewBox = `0 0 ${width} ${height}`;
  const picture = tree(
    "svg",
    { class: "ring", viewBox, role: "group", "aria-label": "Nodes" },
    ...Object.entries(layers).map(([name, shapes]) => tree("g", { class: name }, ...shapes)),
  );
  return { picture, summary: annotations.summary };
}
