// The picture of the map, which the server draws, and its use with a mouse or the keyboard.

import { nearest } from "../../model/map.js";
import { safeSvg } from "../../model/svg.js";
import { h } from "../elements.js";
import { patch, tree } from "../patch.js";

const SELECTABLE = "[data-key][tabindex]";
const DIRECTIONS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

// The probe's panel handles these.
const isProbeStep = (target) => target.closest("[data-step]") !== null;

function centre(element) {
  const { x, y, width, height } = element.getBoundingClientRect();
  return [x + width / 2, y + height / 2];
}

/**
 * Returns the picture and its legend.
 *
 * @param {(key: string, event: UIEvent & {shiftKey: boolean}) => void} onChoose The key is "" for
 *   the background.
 */
export function sceneView(onChoose) {
  const keyAt = (target) => target.closest(SELECTABLE)?.dataset.key ?? "";
  const items = () => [...element.querySelectorAll(SELECTABLE)];
  const onkeydown = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey || isProbeStep(event.target)) return;
    if (event.key === "Enter" || event.key === " ") onChoose(keyAt(event.target), event);
    else if (event.key in DIRECTIONS) {
      const all = items();
      all[nearest(centre(event.target), all.map(centre), DIRECTIONS[event.key])]?.focus();
    } else return;
    event.preventDefault();
  };
  const onclick = (event) => isProbeStep(event.target) || onChoose(keyAt(event.target), event);
  const element = h("div", { class: "picture", onclick, onkeydown });
  const legend = h("ul", { class: "map-legend", "aria-label": "Legend" });
  return {
    element,
    legend,
    /** @param {import("../../model/map.js").Frame} frame */
    update(frame) {
      patch(element, safeSvg(frame.scene));
      const entries = (frame.legend ?? []).map(({ sample, text }) =>
        tree("li", {}, tree("span", { "aria-hidden": "true" }, safeSvg(sample)), text),
      );
      patch(legend, ...entries);
    },
    focus(key) {
      const item = items().find(({ dataset }) => dataset.key === key);
      item?.focus();
    },
  };
}
