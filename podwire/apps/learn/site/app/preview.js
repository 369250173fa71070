// Shows all that a link or a file would do, before any of it runs.

import { clockText } from "./clock.js";
import { h } from "./map/view/elements.js";

// As in podwire.apps.browser.core.input_log.
const MAX_INPUTS = 5000;
const NAMES = {
  interrupt: "Ctrl-C",
  "end-of-input": "Ctrl-D",
  open: "New terminal",
  close: "Close terminal",
  save: "Save in the editor",
  cancel: "Cancel in the editor",
  action: "Action on the map",
  probe: "Probe on the map",
  capture: "Capture packets on the map",
  "end-of-capture": "Stop capturing",
  check: "Check",
  skip: "Skip a minute",
  hint: "Hint",
  solution: "Solution",
};

/** Escapes the characters that are invisible, or that would reorder the text around them. */
const visible = (text) =>
  String(text).replace(
    /(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`,
  );

function row({ type, text, terminal, at }) {
  const prompt = { command: "$ ", line: "> " }[type];
  const name = !prompt && h("i", {}, Object.hasOwn(NAMES, type) ? NAMES[type] : visible(type), " ");
  return h(
    "li",
    {},
    h("span", { class: "soft" }, clockText(at / 1000), terminal ? ` (${Number(terminal) + 1})` : ""),
    h("code", {}, name, prompt, text === undefined ? "" : visible(text)),
  );
}

/** Returns the elements of the preview; `onRun` is called if the visitor agrees. */
export function previewView(title, log, ownSession, onRun) {
  if (log.inputs.length > MAX_INPUTS) throw new Error("This session has too many inputs.");
  const run = h("button", { type: "button", id: "run-session", class: "main", onclick: onRun }, "Run");
  return [
    h("h1", {}, `A shared session: ${title}`),
    h(
      "p",
      { class: "lead" },
      `Run replays the inputs below, up to ${clockText(log.end.at / 1000)} on the cluster's clock. ` +
        "They act only on an emulated cluster in this tab, which cannot reach your computer or " +
        "the Internet. Your own work stays as it is.",
    ),
    h("p", { class: "networks" }, run, h("a", { class: "button", href: ownSession }, "Cancel")),
    log.inputs.length
      ? h("ol", { class: "inputs" }, log.inputs.map(row))
      : h("p", {}, "The session has no inputs."),
  ];
}
