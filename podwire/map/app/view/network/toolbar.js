// The toolbar above the map: heading, state of the connection, layers and theme.

import { LAYERS, countdown } from "../../model/map.js";
import { h, setText } from "../elements.js";
import { themeSwitch } from "../theme.js";

const STATES = {
  connecting: ["idle", "Connecting"],
  live: ["good", "Live"],
  stale: ["busy", "Partly out of date"],
  lost: ["bad", "Not live"],
  paused: ["busy", "Paused"],
  replay: ["busy", "Replay"],
};

/** @typedef {keyof typeof STATES} Connection */

/** @param {(layer: string) => void} onToggle */
export function toolbarView(onToggle) {
  const heading = h("h1", {}, "Network");
  const summary = h("p", { class: "soft summary" });
  const state = h("p", {});
  const toggles = LAYERS.map(({ name, title }, index) => {
    const key = String(index + 1);
    const attributes = { type: "button", "data-layer": name, "aria-keyshortcuts": key };
    const onclick = () => onToggle(name);
    return h("button", { ...attributes, onclick }, h("kbd", { "aria-hidden": "true" }, key), title);
  });
  const layers = h("div", { class: "layers", role: "group", "aria-label": "Layers" }, toggles);
  return {
    element: h("header", { class: "toolbar" }, heading, summary, state, layers, themeSwitch()),
    /**
     * @param {import("../../model/map.js").Frame | null} frame
     * @param {Connection} connection
     * @param {number | null} age How many seconds ago the shown moment was, if it is not live.
     * @param {string[] | null} shownLayers Null if they cannot be changed.
     */
    update(frame, connection, age, shownLayers) {
      setText(heading, frame?.heading ?? "Network");
      setText(summary, frame?.summary ?? "");
      const [level, text] = STATES[connection];
      state.className = `state ${level}`;
      setText(state, age === null ? text : `${text}: ${countdown(age)} ago`);
      layers.hidden = !shownLayers;
      for (const toggle of toggles)
        toggle.ariaPressed = String(shownLayers?.includes(toggle.dataset.layer));
    },
  };
}
