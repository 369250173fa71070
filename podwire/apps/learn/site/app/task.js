// The text and the buttons of a lesson or of the playground.

import { Feedback, report, section } from "./feedback.js";
import { fragmentOfTask } from "./link.js";
import { h } from "./map/view/elements.js";
import { commandBlock, prose, withLessonLinks } from "./prose.js";
import { Steps } from "./steps.js";

/**
 * @typedef {object} Actions
 * @property {(command: string) => void} type
 * @property {() => void} check Leads to `onChecked`.
 * @property {(what: "hint" | "solution") => void} reveal Leads to `onRevealed`.
 *
 * @typedef {{solved: boolean, text: string, step?: number, hasDiverged?: boolean}} Result
 *
 * @typedef {object} Task
 * @property {string} title
 * @property {{name: string, lesson: string} | {network: string}} start What the worker starts.
 * @property {HTMLElement} text
 * @property {HTMLElement[]} buttons
 * @property {boolean} [hidesCauses] Whether the map would give away the answer.
 * @property {(isRunning: boolean) => void} [onRunning]
 * @property {(result: Result) => void} [onChecked]
 * @property {(message: {what: string}) => void} [onRevealed]
 */

const NO_VERDICT =
  "The replay differs from the recording, so this check may have passed there. " +
  "Check again to test the cluster as it is now.";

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

function repairText(lesson, type) {
  const goals = lesson.goals.map((goal) => h("li", {}, goal));
  return [
    section("Your task", prose(lesson.question, type), h("ul", {}, goals)),
    lesson.look.length > 0 && section("Look around", commandBlock(lesson.look, type)),
  ];
}

/** @type {(lesson: any, lessons: any[], actions: Actions) => Task} */
export function lessonTask(lesson, lessons, actions) {
  const next = lessons[lessons.indexOf(lesson) + 1];
  const { type } = actions;
  const feedback = new Feedback(actions, lesson.steps ? "Solution" : "One possible repair");
  const steps = lesson.steps && new Steps(lesson.steps, feedback, type);
  if (!steps) feedback.begin(lesson);
  const conclude = (text) => {
    const href = fragmentOfTask(next?.name ?? "");
    const link = h("a", { href }, next ? `Next lesson: ${next.title}` : "All lessons");
    const names = lessons.map(({ name }) => name);
    const explanation = withLessonLinks(lesson.explanation, names);
    const parts = [report(text), prose(explanation, type), h("p", {}, link)];
    feedback.showResult("solved", steps ? "All steps are complete" : "Solved", parts);
  };
  return {
    title: lesson.title,
    start: { name: lesson.name, lesson: lesson.source },
    text: h(
      "div",
      {},
      prose(lesson.scenario, type),
      !steps && repairText(lesson, type),
      lesson.concept.length > 0 && section("Background", prose(lesson.concept, type)),
      steps?.element,
      feedback.element,
    ),
    buttons: feedback.buttons,
    hidesCauses: !steps,
    onRunning: (isRunning) => feedback.onRunning(isRunning),
    onRevealed: (message) => feedback.onRevealed(message),
    onChecked({ solved, text, step = 0, hasDiverged }) {
      const hasAdvanced = steps && step > steps.completed;
      if (hasAdvanced) steps.advanceTo(step);
      if (solved) conclude(text);
      // The verdict of a replay can complete some steps and fail at a later one.
      else if (!hasAdvanced || /^FAIL /m.test(text)) {
        if (hasDiverged) feedback.showResult("unknown", "No verdict", h("p", {}, NO_VERDICT));
        else feedback.showResult("failed", "Not solved yet", report(text));
      }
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
  const introduction = "The cluster starts healthy. Try these commands, or write your own.";
  return {
    title: `Playground with ${network}`,
    start: { network },
    text: h("div", {}, h("p", {}, introduction), examples),
    buttons: [h("nav", { class: "networks", "aria-label": "Pod network" }, networks.map(link))],
  };
}
