// The steps of a walk-through: the current one is open, and the earlier ones can be opened again.

import { scrollToPart } from "./feedback.js";
import { h } from "./map/view/elements.js";
import { prose } from "./prose.js";

export class Steps {
  element = h("div", { class: "steps", "aria-live": "polite" });
  completed = 0;
  #steps;
  #feedback;
  #type;
  /** @type {HTMLDetailsElement} */
  #current;

  /** @param {import("./feedback.js").Feedback} feedback */
  constructor(steps, feedback, type) {
    [this.#steps, this.#feedback, this.#type] = [steps, feedback, type];
    this.#current = this.#open(steps[0]);
    feedback.begin(steps[0]);
  }

  /** Closes the steps before `completed`, and opens the next one. */
  advanceTo(completed) {
    while (this.completed < Math.min(completed, this.#steps.length)) {
      const done = this.#current;
      done.append(h("div", { class: "extras" }, this.#feedback.takeRevealed()));
      done.open = false;
      done.removeAttribute("aria-current");
      done.firstElementChild?.prepend(h("span", { role: "img", "aria-label": "Completed" }, "✓ "));
      const step = this.#steps[++this.completed];
      if (step) this.#current = this.#open(step);
      this.#feedback.begin(step);
      scrollToPart(done);
    }
  }

  #open({ title, text, goals }) {
    const place = `Step ${this.completed + 1} of ${this.#steps.length}: `;
    const items = goals.map((goal) => h("li", {}, goal));
    const step = h(
      "details",
      { open: true, "aria-current": "step" },
      h("summary", {}, h("span", { class: "soft" }, place), title),
      prose(text, this.#type),
      items.length > 0 && h("section", {}, h("h2", {}, "Goals"), h("ul", {}, items)),
    );
    this.element.append(step);
    return step;
  }
}
