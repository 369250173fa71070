// The sessions between machines, each as a line with its state.

import { pointAt } from "../../model/protocol/geometry.js";
import { sessionsOf } from "../../model/protocol/summary.js";
import { counted } from "../../model/text.js";
import { tree } from "../patch.js";
import { MAX_MESH } from "./lines.js";
import { cross, line } from "./shapes.js";

/**
 * @typedef {import("./ring.js").Drawing} Drawing
 * @typedef {import("../../model/protocol/events.js").Event} Event
 */

// Enough for all sessions of two nodes on the largest ring. More lines would be a red area.
const MAX_TROUBLED_LINES = 64;
// A session that is down has a cross at each of these shares of its line.
const CROSSES = [0.12, 0.88];
const CROSS_SIZE = 6;
// On a ring, a troubled session runs beside the line of the fault that may have caused it.
const TROUBLED_LANE = -2.5;

/**
 * Returns the sessions that get a line. A large ring has no room for a full mesh.
 *
 * @param {Drawing} drawing
 * @param {Event[]} sessions
 */
function drawnOf({ ring, observer }, sessions) {
  if (ring.tiers || observer || ring.names.length <= MAX_MESH) return sessions;
  const troubled = sessions.filter(({ tone }) => tone !== "good");
  return troubled.length <= MAX_TROUBLED_LINES ? troubled : [];
}

/**
 * @param {Drawing} drawing
 * @param {Event} session
 */
function curveOf({ ring, state }, { node, peer, tone }) {
  const [from, to] = [node, peer].sort();
  const isBesideFault = !ring.tiers && tone !== "good" && state.links?.links?.length;
  return ring.curve(from, to, isBesideFault ? TROUBLED_LANE : 0);
}

/** @param {Drawing} drawing */
export function sessionLines(drawing) {
  const { state, viewers, labels, annotations } = drawing;
  const sessions = sessionsOf(state, viewers);
  const troubled = sessions.filter(({ tone }) => tone !== "good");
  const upCount = sessions.filter(({ tone }) => tone !== "bad").length;
  if (sessions.length) {
    const tone = upCount < sessions.length ? "bad" : "good";
    annotations.summarize(tone, `${upCount} of ${counted(sessions.length, "session")} up`);
  }
  // An arbitrary few labels would look like all of them.
  if (troubled.length <= annotations.remaining("nodes"))
    for (const session of troubled) {
      const place = () => labels.onCurve(curveOf(drawing, session), session.state ?? "", 0.35);
      annotations.label("nodes", session.tone ?? "", place);
    }
  return drawnOf(drawing, sessions).map((session) => {
    const { node, peer, tone, state: word } = session;
    const points = curveOf(drawing, session);
    const crosses = tone === "bad" ? CROSSES.map((share) => pointAt(points, share)) : [];
    return tree(
      "g",
      { class: tone, "data-hops": [node, peer].sort().join(" ") },
      tree("title", {}, `${node}'s session with ${peer}: ${word}`),
      line(points),
      ...crosses.map((point) => cross(point, CROSS_SIZE)),
    );
  });
}
