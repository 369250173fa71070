// Performs actions, and shows the command and the result of the last one.

import { perform } from "../../api/map.js";
import { h } from "../elements.js";

export function outcomeView() {
  const element = h("div", { class: "outcome", role: "status" });
  const clear = () => element.replaceChildren();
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
    /** @param {import("../../model/map.js").Action} action */
    async perform(action) {
      show("running", action.command, "Running…");
      try {
        const { command, text } = await perform(action);
        show("done", command, text || "Done.");
      } catch (error) {
        show("failed", action.command, `Failed: ${error.message}`);
      }
    },
  };
}
