// The Protocol view: the caption, the ring with its summary and legend, and the Events tab.

import { Ring, leastSize } from "../../model/protocol/geometry.js";
import { shortNames } from "../../model/protocol/labels.js";
import { Tiers, leastSizeOfTiers } from "../../model/protocol/tiers.js";
import { h } from "../elements.js";
import { patch } from "../patch.js";
import { legendEntries } from "./legend.js";
import { observerOf, ringPicture } from "./ring.js";
import { caption, eventsTab } from "./narration.js";

// Countdowns are measured with one digit, so the texts are few unless the names change.
const MAX_MEASURED = 4000;
const STEPS = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };

/** @returns {import("../../model/protocol/labels.js").Measure} */
function textMeasure() {
  const context = document.createElement("canvas").getContext("2d");
  const { fontFamily } = getComputedStyle(document.body);
  const widths = new Map();
  return (text, size) => {
    const key = `${size} ${text}`;
    if (widths.size > MAX_MEASURED) widths.clear();
    if (context && !widths.has(key)) {
      context.font = `600 ${size}px ${fontFamily}`;
      widths.set(key, context.measureText(text).width);
    }
    return widths.get(key) ?? text.length * size;
  };
}

/**
 * @param {object} page
 * @param {(key: string, event: UIEvent & {shiftKey: boolean}) => void} page.onChoose
 * @param {(time: number) => void} page.onSeek
 */
export function protocolView({ onChoose, onSeek }) {
  const keyAt = (target) => target.closest(".member")?.dataset.key ?? "";
  const members = () => [...area.querySelectorAll(".member")];
  const onkeydown = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const all = members();
    if (event.key === "Enter" || event.key === " ") onChoose(keyAt(event.target), event);
    else if (event.key in STEPS)
      all.at((all.indexOf(event.target) + STEPS[event.key]) % all.length)?.focus();
    else return;
    event.preventDefault();
  };
  const onclick = (event) => onChoose(keyAt(event.target), event);
  const area = h("div", { class: "ring-area", onclick, onkeydown });
  const words = h("div", { class: "caption" });
  const rest = h("ul", { class: "ring-summary", "aria-label": "Summary" });
  const legend = h("ul", { class: "ring-legend", "aria-label": "Legend" });
  const narration = h("div", { class: "narration" });
  const measure = textMeasure();
  let ring = new Ring([], leastSize(0).width, leastSize(0).height);

  function drawText(history, time, selected, isPaused) {
    const state = history.stateAt(time);
    const observer = observerOf(state, selected);
    const { texts, isPosition, isComplete } = shortNames(ring.names, ring.radius, measure);
    const naming = isPosition
      ? "Nodes are numbered in order."
      : `${texts.at(-1)} = ${ring.names.at(-1)}`;
    // A screen reader reads each step, but could not keep up with the live events.
    words.ariaLive = isPaused ? "polite" : "off";
    patch(words, ...caption(history, time, observer));
    const note = isComplete ? "" : naming;
    const hasUpdates = state.updates.size > 0;
    patch(legend, ...legendEntries(history.protocol, note, hasUpdates));
    patch(narration, ...eventsTab(history, time, observer, onSeek));
  }

  /** @param {import("../../model/protocol/state.js").ProtocolState} state */
  function fitRing(state) {
    const [names, tiers] = [state.nodes, state.ring?.tiers];
    const least = tiers ? leastSizeOfTiers(tiers) : leastSize(names.length);
    const pane = area.getBoundingClientRect();
    // For a smaller area, the picture is laid out in the same proportions, and then shrinks.
    const scale = Math.min(1, pane.width / least.width, pane.height / least.height);
    const width = scale ? Math.floor(pane.width / scale) : least.width;
    const height = scale ? Math.floor(pane.height / scale) : least.height;
    const isSame = tiers ? tiers === ring.tiers : names === ring.names;
    if (!isSame || width !== ring.width || height !== ring.height)
      ring = tiers ? new Tiers(tiers, width, height) : new Ring(names, width, height);
  }

  return {
    element: h("div", { class: "protocol" }, words, area, rest, legend),
    area,
    narration,
    /**
     * @param {import("../../model/player.js").Player} player
     * @param {{selected: string, isStill: boolean, withText: boolean}} options
     */
    update({ history, time, isLive, isPlaying }, { selected, isStill, withText }) {
      fitRing(history.stateAt(time));
      if (withText) drawText(history, time, selected, !isLive && !isPlaying);
      const { picture, summary } = ringPicture(history, time, ring, { selected, isStill, measure });
      patch(area, picture);
      patch(rest, ...summary);
    },
    focus: (key) =>
      members()
        .find(({ dataset }) => dataset.key === key)
        ?.focus(),
  };
}
