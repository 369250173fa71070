// The legend of the ring, drawn with the ring's own shapes and classes.

import { drawsSessions, termsOf } from "../../model/protocol/standing.js";
import { tree } from "../patch.js";
import { arc, arrow, cross, disc, line } from "./shapes.js";

/** @type {import("../../model/protocol/geometry.js").Point[]} */
const LINE = [
  [1, 9],
  [14, 9],
  [27, 9],
];
const CENTER = LINE[1];

const group = (name, ...shapes) => tree("g", { class: name }, ...shapes);

function entry(text, layer, ...shapes) {
  const attributes = { class: "ring", viewBox: "0 0 28 18", "aria-hidden": "true" };
  return tree("li", { "data-key": text }, tree("svg", attributes, group(layer, ...shapes)), text);
}

const member = (attributes, ...shapes) =>
  tree("g", { class: "member", ...attributes }, disc(CENTER, 7, "body"), ...shapes);

/**
 * Returns the entries; those about updates only if the protocol has sent any.
 *
 * @param {import("../../model/protocol/events.js").Protocol | null} protocol
 * @param {string} naming What the text in a node means, if that is not its name.
 * @param {boolean} hasUpdates
 */
export function legendEntries(protocol, naming, hasUpdates) {
  const hasSessions = drawsSessions(protocol);
  const rim = [
    arc(CENTER, 7, 0, 0.35, "rim bad"),
    arc(CENTER, 7, 0.35, 0.6, "rim warn"),
    arc(CENTER, 7, 0.6, 1, "rim good"),
  ];
  const ofMessages = [
    entry(termsOf(protocol).doubt, "doubts", group("warn", ...arrow(LINE, 10))),
    entry("timer", "nodes", arc(CENTER, 7, 0.3, 1, "timer")),
    hasUpdates && entry("knows the update", "nodes", member({ "data-knows": true })),
    hasUpdates && entry("passed it on", "spread", ...arrow(LINE, 9)),
    entry(
      "routine message",
      "messages",
      group("routine", line(LINE.slice(0, 2)), disc(CENTER, 2.5, "head")),
    ),
    entry("lost", "messages", group("lost bad", line(LINE.slice(0, 2)), cross([20, 9], 4))),
  ];
  return [
    entry("rim: what others believe", "nodes", member({}, ...rim)),
    ...(protocol?.isPassive ? [] : ofMessages),
    hasSessions && entry("session", "sessions", group("good", line(LINE))),
    hasSessions && entry("session down", "sessions", group("bad", line(LINE), cross(CENTER, 4))),
    !hasSessions && entry("direct route", "direct", line(LINE)),
    !hasSessions && !protocol?.isPassive && entry("detour", "detours", ...arrow(LINE, 11)),
    entry("really cut", "faults", line(LINE, "cut")),
    entry("not cut", "faults", line(LINE, "intact")),
    entry("really stopped", "nodes", member({ "data-status": "down" })),
    naming && tree("li", { "data-key": "naming" }, naming),
  ];
}
