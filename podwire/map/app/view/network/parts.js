// What the tabs of the side panel share.

import { tree } from "../patch.js";

/**
 * @typedef {object} Controls What a tab can ask of the page.
 * @property {string} selected The key of the selection.
 * @property {(key: string) => void} select
 * @property {boolean} isLinking Whether the next machine that is chosen is a link's other end.
 * @property {() => void} toggleLinking
 * @property {"live" | "past" | "saved"} moment What the tab shows.
 * @property {((action: import("../../model/map.js").Action) => void) | null} act Null while no
 *   action is possible.
 * @property {(role: "source" | "target", key: string) => void} probe
 * @property {(() => void) | undefined} showCauses Undefined in a saved replay.
 */

/** Returns a titled part of a tab. */
export const section = (title, ...children) =>
  tree("section", { "data-key": title, "aria-label": title }, tree("h2", {}, title), ...children);

/** Returns a command that wraps between its words, and not at their hyphens. */
export const commandLine = (command) =>
  tree(
    "code",
    { class: "command" },
    ...command.split(/( )/).map((word) => (word === " " ? word : tree("span", {}, word))),
  );

/** Returns the text that stands in for an empty list. */
export const nothing = (text) => tree("p", { class: "soft empty" }, text);

/**
 * Returns a button that selects `key` on the map, or plain text if there is no key.
 *
 * @param {Controls} controls
 */
export function subject(controls, key, ...children) {
  if (!key) return tree("span", { class: "subject" }, ...children);
  const onclick = () => controls.select(key);
  const current = key === controls.selected && "true";
  const attributes = { type: "button", class: "subject", "aria-current": current, onclick };
  return tree("button", attributes, ...children);
}

/**
 * Returns an action's equivalent command, with its button if the server performs actions.
 *
 * @param {import("../../model/map.js").Action} action
 * @param {boolean} canAct
 * @param {Controls} controls
 */
export function actionRow(action, canAct, { act, moment }) {
  const { label, command } = action;
  const button = {
    type: "button",
    "aria-label": `${label}: ${command}`,
    disabled: !act,
    onclick: () => act?.(action),
  };
  return tree(
    "div",
    { class: "action", "data-key": command },
    canAct && moment !== "saved" ? tree("button", button, label) : tree("span", {}, label),
    commandLine(command),
  );
}

/**
 * Says what a frame without causes leaves out, and offers to show it.
 *
 * @param {string} text
 * @param {Controls} controls
 */
export const causesCover = (text, { showCauses }) =>
  tree(
    "div",
    { class: "cover" },
    tree("p", { class: "soft" }, text),
    showCauses && tree("button", { type: "button", onclick: showCauses }, "Show causes"),
  );

const READ_ONLY = tree(
  "p",
  { class: "soft hint" },
  "This map is read-only. Open it with ",
  tree("code", {}, "podwire ui"),
  " to enable actions. With Docker Compose, run ",
  tree("code", {}, "docker compose exec ui podwire ui"),
  ".",
);

/**
 * Explains why no action is possible, if that is so.
 *
 * @param {boolean} canAct
 * @param {Controls} controls
 */
export function whyNoActions(canAct, { moment }) {
  if (moment === "live") return !canAct && READ_ONLY;
  const text =
    moment === "past"
      ? "This is the past. Press Live to act on the cluster."
      : "This is a recording, without a connection to the cluster.";
  return tree("p", { class: "soft hint" }, text);
}
