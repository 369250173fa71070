// Performs actions, and shows the command and the result of the last one.

import { perform } from "../../api/map.js";
import { h } from "../elements.js";

export function outcomeView() {
  const element = h("div", { class: "outcome", role: "status" });
  const clear = () => element.replaceChildren();
  // The active faults, and how often they have changed since the action began.
  let [faults, changes] = ["", 0];
  // The first change is the action's own; after another one, its result may no longer be true.
  const clearIfOutdated = () => changes > 1 && element.dataset.outcome === "done" && clear();
  const show = (state, command, text) => {
    element.dataset.outcome = state;
    element.replaceChildren(
      h("code", {}, command),
      h("button", { type: "button", "aria-label": "Dismiss", onclick: clear }, "×"),
      h("p", {}, text),
    );
  };
  return {
    element,
    /** @param {{text: string}[]} active */
    update(active) {
      const texts = JSON.stringify(active.map(({ text }) => text));
      if (texts !== faults) changes++;
      faults = texts;
      clearIfOutdated();
    },
    /** @param {import("../../model/map.js").Action} action */
    async perform(action) {
      changes = 0;
      show("running", action.command, "Running…");
      try {
        const { command, text } = await perform(action);
        show("done", command, text || "Done.");
        clearIfOutdated();
      } catch (error) {
        show("failed", action.command, `Failed: ${error.message}`);
      }
    },
  };
}
