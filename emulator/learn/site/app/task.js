// The text and the buttons of a lesson or of the playground.

import { h, setText } from "./map/view/elements.js";
import { commandBlock, prose } from "./prose.js";
import { markSolved } from "./solved.js";

/**
 * @typedef {{type: (command: string) => void, check: () => void}} Actions
 *
 * @typedef {object} Task
 * @property {string} title
 * @property {{name: string, lesson: string} | {network: string}} start What the worker starts.
 * @property {HTMLElement} text
 * @property {HTMLElement[]} buttons
 * @property {(isRunning: boolean) => void} [onRunning]
 * @property {(result: {solved: boolean, text: string}) => void} [onChecked]
 */

const PLAYGROUND_EXAMPLES = {
  "Run a Service": [
    "kubectl create deployment web --image=nginx --replicas=3",
    "kubectl expose deployment web --port=80",
    "kubectl run client --image=nicolaka/netshoot -- sleep infinity",
    "kubectl exec client -- curl -sS -m 2 http://web",
  ],
  "Follow the packets": ["podwire trace client web:80", "podwire exec node-1 -- ip route"],
  "Break it and repair it": ["podwire cut node-0 node-1", "podwire diagnose", "podwire heal"],
};

const section = (title, ...children) => h("section", {}, h("h2", {}, title), children);
const button = (id, text, onclick) => h("button", { type: "button", id, onclick }, text);

/** Scrolls the task's text, but not the window, to one of its parts. */
function reveal(element) {
  element.closest(".task-text").scrollTo({ top: element.offsetTop - 12 });
}

const MARKS = { ok: "✓", FAIL: "✕", wait: "…" };

/** Returns a check's report, in which each goal's line starts with "ok", "FAIL" or "wait". */
function report(text) {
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

function hintButton({ hints }, add, type) {
  let shown = 0;
  const element = button("hint", "Hint", () => {
    add(section(`Hint ${shown + 1} of ${hints.length}`, prose(hints[shown], type)));
    setText(element, ++shown < hints.length ? "Next hint" : "No more hints");
    element.disabled = shown === hints.length;
  });
  return element;
}

/** @type {(lesson: any, next: any, actions: Actions) => Task} */
export function lessonTask(lesson, next, { type, check }) {
  const extras = h("div", { class: "extras", "aria-live": "polite" });
  const add = (element) => {
    extras.append(element);
    reveal(element);
  };
  const solution = section("One possible repair", commandBlock(lesson.solution, type));
  const result = h("section", { id: "result" });
  const showResult = (state, title, ...children) => {
    result.dataset.state = state;
    result.replaceChildren(h("h2", {}, title), h("div", {}, children));
    add(result);
  };
  const checkButton = button("check", "Check", () => {
    checkButton.disabled = true;
    showResult("checking", "Checking…", h("p", {}, "Real requests are testing each goal."));
    check();
  });
  checkButton.className = "main";
  const goals = lesson.goals.map((goal) => h("li", {}, goal));
  return {
    title: lesson.title,
    start: { name: lesson.name, lesson: lesson.source },
    text: h(
      "div",
      {},
      prose(lesson.scenario, type),
      section("Your task", prose(lesson.question, type), h("ul", {}, goals)),
      lesson.look && section("Look around", commandBlock(lesson.look.split("\n"), type)),
      lesson.concept && section("Background", prose(lesson.concept, type)),
      extras,
    ),
    buttons: [
      checkButton,
      hintButton(lesson, add, type),
      button("solution", "Solution", () => add(solution)),
    ],
    onRunning(isRunning) {
      checkButton.disabled = !isRunning;
      result.remove();
    },
    onChecked({ solved, text }) {
      checkButton.disabled = false;
      if (!solved) return showResult("failed", "Not solved yet", report(text));
      markSolved(lesson.name);
      const href = `#${encodeURIComponent(next?.name ?? "")}`;
      const link = h("a", { href }, next ? `Next lesson: ${next.title}` : "All lessons");
      showResult(
        "solved",
        "Solved",
        report(text),
        prose(lesson.explanation, type),
        h("p", {}, link),
      );
    },
  };
}

/** @type {(network: string, networks: string[], actions: Actions) => Task} */
export function playgroundTask(network, networks, { type }) {
  const link = (name) =>
    h(
      "a",
      { class: "button", href: `#playground/${name}`, "aria-current": name === network && "page" },
      name,
    );
  const examples = Object.entries(PLAYGROUND_EXAMPLES).map(([title, commands]) =>
    section(title, commandBlock(commands, type)),
  );
  const introduction = "The cluster starts healthy. Click a command to type it, or write your own.";
  return {
    title: `Playground with ${network}`,
    start: { network },
    text: h("div", {}, h("p", {}, introduction), examples),
    buttons: [h("nav", { class: "networks", "aria-label": "Pod network" }, networks.map(link))],
  };
}
