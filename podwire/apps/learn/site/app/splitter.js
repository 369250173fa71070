// A divider between two panes, which the mouse or the arrow keys move.

import { h } from "./map/view/elements.js";

const [MIN_PERCENT, MAX_PERCENT, KEY_STEP_PERCENT] = [15, 85, 5];
const KEYS = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 };

/**
 * Returns a divider that sets the first pane's share as the `--share` of `parent`.
 *
 * @param {HTMLElement} parent
 * @param {"vertical" | "horizontal"} orientation
 */
export function splitter(parent, orientation, label, percent) {
  const moveTo = (wanted) => {
    percent = Math.min(MAX_PERCENT, Math.max(MIN_PERCENT, wanted));
    parent.style.setProperty("--share", `${percent}%`);
    element.ariaValueNow = String(Math.round(percent));
  };
  const element = h("div", {
    role: "separator",
    tabindex: 0,
    "aria-label": label,
    "aria-orientation": orientation,
    onpointerdown: ({ pointerId }) => element.setPointerCapture(pointerId),
    onpointermove({ pointerId, clientX, clientY }) {
      if (!element.hasPointerCapture(pointerId)) return;
      const { x, y, width, height } = parent.getBoundingClientRect();
      moveTo(100 * (orientation === "vertical" ? (clientX - x) / width : (clientY - y) / height));
    },
    onkeydown: ({ key }) => key in KEYS && moveTo(percent + KEYS[key] * KEY_STEP_PERCENT),
  });
  moveTo(percent);
  return element;
}
