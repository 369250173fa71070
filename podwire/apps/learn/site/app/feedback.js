// The buttons Check, Hint and Solution, and what they add below a task.

import { h, setText } from "./map/view/elements.js";
import { commandBlock, prose } from "./prose.js";

const MARKS = { ok: "✓", FAIL: "✕", wait: "…" };

export const section = (title, ...children) => h("section", {}, h("h2", {}, title), children);

const button = (id, text, onclick) => h("button", { type: "button", id, onclick }, text);

/** Scrolls the task's text, but not the window, to one of its parts. */
export function scrollToPart(element) {
  element.closest(".task-text")?.scrollTo({ top: element.offsetTop - 12 });
}

/** Returns a check's report, in which each goal's line starts with "ok", "FAIL" or "wait". */
export function report(text) {
  const row = (line) => {
    const [, status, rest = line] = line.match(/^(ok|FAIL|wait) +(.*)/) ?? [];
    const mark = status && h("span", { role: "img", "aria-label": status }, MARKS[status]);
    return h(
      "p",
      { "data-status": status ?? (line.startsWith(" ") && "detail") },
      mark,
      rest.trim(),
    );
  };
  return text.split("\n").filter(Boolean).map(row);
}

/**
 * Serves a repair, or one step of a walk-through after another.
 *
 * A click only sends a request. What is shown depends on the messages that arrive, so replaying
 * them restores it.
 */
export class Feedback {
  element = h("div", { class: "extras", "aria-live": "polite" });
  #result = h("section", { id: "result" });
  #solutionText = h("section");
  #hintsShown = 0;
  #isRunning = false;
  /** @type {{goals: string[], hints: any[][], solution: string[]} | undefined} */
  #part;
  #type;
  #solutionTitle;
  #check;
  #hint;
  #solution;

  /** @param {import("./task.js").Actions} actions */
  constructor({ type, check, reveal }, solutionTitle) {
    this.#type = type;
    this.#solutionTitle = solutionTitle;
    this.#check = button("check", "Check", () => {
      this.#check.disabled = true;
      if (this.#part?.goals.length) {
        this.showResult("checking", "Checking…", h("p", {}, "Each goal is being tested."));
      }
      check();
    });
    this.#check.className = "main";
    this.#hint = button("hint", "Hint", () => reveal("hint"));
    this.#solution = button("solution", "Solution", () => reveal("solution"));
    this.buttons = [this.#check, this.#hint, this.#solution];
  }

  /** Turns to a repair or a step, or to none after the last step. */
  begin(part) {
    this.#part = part;
    this.#hintsShown = 0;
    this.element.replaceChildren();
    setText(this.#check, part?.goals.length ? "Check" : "Next step");
    setText(this.#hint, "Hint");
    this.#enableButtons();
  }

  /** The cluster records each click, so the buttons work only while it runs. */
  #enableButtons() {
    const part = this.#isRunning ? this.#part : undefined;
    this.#check.disabled = !part;
    this.#hint.disabled = !part || this.#hintsShown === part.hints.length;
    this.#solution.disabled = !part?.solution.length;
  }

  /** Removes what was shown for the current part, and returns its hints and solution. */
  takeRevealed() {
    this.#result.remove();
    const revealed = [...this.element.children];
    if (this.#solutionText.parentNode) this.#solutionText = h("section");
    return revealed;
  }

  onRunning(isRunning) {
    this.#isRunning = isRunning;
    this.#enableButtons();
    if (this.#result.dataset.state === "checking") this.#result.remove();
  }

  onRevealed({ what }) {
    const { hints = [], solution = [] } = this.#part ?? {};
    if (what === "solution" && solution.length) {
      const title = h("h2", {}, this.#solutionTitle);
      this.#solutionText.replaceChildren(title, commandBlock(solution, this.#type));
      this.#add(this.#solutionText);
    } else if (what === "hint" && this.#hintsShown < hints.length) {
      const hint = prose(hints[this.#hintsShown++], this.#type);
      this.#add(section(`Hint ${this.#hintsShown} of ${hints.length}`, hint));
      this.#hint.disabled = this.#hintsShown === hints.length;
      setText(this.#hint, this.#hint.disabled ? "No more hints" : "Next hint");
    }
  }

  /** @param {"checking" | "failed" | "solved" | "unknown"} state */
  showResult(state, title, ...children) {
    if (state !== "checking") this.#check.disabled = !(this.#part && this.#isRunning);
    this.#result.dataset.state = state;
    this.#result.replaceChildren(h("h2", {}, title), h("div", {}, children));
    this.#add(this.#result);
  }

  #add(element) {
    this.element.append(element);
    scrollToPart(element);
  }
}
