// Shows the lasting state of a network: as quiet notes in the picture, and as a table beside it.

import { LINE_HEIGHT, NOTE_SIZE } from "../../model/protocol/labels.js";
import { peerLines, subnetLines, termsOf } from "../../model/protocol/standing.js";
import { sessionsOf } from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { centeredLines, frameOf } from "./shapes.js";

/** @typedef {import("./ring.js").Drawing} Drawing */

// A larger picture has no room for notes. The table lists all nodes.
const MAX_NOTED_NODES = 12;
// Those of a full mesh of four nodes. More notes would hide the lines.
const MAX_NOTED_SESSIONS = 6;
const MAX_NOTED_SUBNETS = 2;

/** @param {import("../../model/protocol/labels.js").Box | null} box */
const note = (box, key) =>
  box &&
  tree(
    "g",
    { class: "ring-note", "data-key": key },
    frameOf(box),
    ...centeredLines([box.x, box.y], NOTE_SIZE, box.text, LINE_HEIGHT),
  );

/** @param {Drawing} drawing */
export function subnetNotes({ state, ring, viewers, labels, time }) {
  if (ring.names.length > MAX_NOTED_NODES) return [];
  if (ring.tiers)
    for (const { node, peer } of sessionsOf(state, viewers)) labels.avoid(ring.curve(node, peer));
  return ring.names.map((name) => {
    const lines = subnetLines(state, name, time, MAX_NOTED_SUBNETS);
    if (!lines.length) return null;
    return note(labels.noteAtNode(name, lines.join("\n"), lines.join(" · ")), name);
  });
}

/**
 * Names the state of each healthy session, where the labels of an incident have left room.
 *
 * @param {Drawing} drawing
 */
export function sessionNotes({ state, ring, viewers, labels }) {
  const sessions = sessionsOf(state, viewers);
  if (sessions.length > MAX_NOTED_SESSIONS) return [];
  const healthy = sessions.filter(({ tone }) => tone === "good");
  return healthy.map(({ node, peer, state: word }) =>
    note(labels.onCurve(ring.curve(node, peer), word), `${node} ${peer}`),
  );
}

/**
 * Returns the table of all nodes, which closes to make room when something happens.
 *
 * @param {import("../../model/protocol/state.js").ProtocolState} state
 * @param {import("../../model/protocol/events.js").Protocol} protocol
 */
export function standingTable(state, protocol, time) {
  const { subnets } = termsOf(protocol);
  const cell = (lines) => tree("td", {}, ...lines.map((text) => tree("div", {}, text)));
  const row = (name) =>
    tree(
      "tr",
      { "data-key": name },
      cell([name]),
      cell(subnetLines(state, name, time)),
      cell(peerLines(state, name, protocol)),
    );
  const titles = ["Node", subnets, "Peers"].map((title) => tree("th", { scope: "col" }, title));
  return tree(
    "details",
    { class: "standing", open: !state.log.length },
    tree("summary", {}, `${subnets} and peers`),
    tree(
      "table",
      { class: "compact" },
      tree("thead", {}, tree("tr", {}, ...titles)),
      tree("tbody", {}, ...state.nodes.map(row)),
    ),
  );
}
