// The Details tab: the selection's actions and tables.

import { hidesCauses, isMachine } from "../../model/map.js";
import { tree } from "../patch.js";
import { actionRow, causesCover, nothing, section, whyNoActions } from "./parts.js";

/** @param {import("../../model/map.js").DetailTable} table */
function tableOf({ title, columns, rows }) {
  if (!rows.length) return section(title, nothing("None."));
  const cells = (tag, texts) => tree("tr", {}, ...texts.map((text) => tree(tag, {}, String(text))));
  const table = tree(
    "table",
    { class: "compact" },
    columns.some(Boolean) && tree("thead", {}, cells("th", columns)),
    tree("tbody", {}, ...rows.map((row) => cells("td", row))),
  );
  return section(title, tree("div", { class: "scrolls" }, table));
}

/**
 * Returns the button that does the work of Shift, which a touch screen lacks.
 *
 * @param {import("./parts.js").Controls} controls
 */
function linkRow({ isLinking, toggleLinking }) {
  const state = { "aria-pressed": String(isLinking), class: isLinking && "main" };
  const button = { type: "button", id: "select-link", ...state, onclick: toggleLinking };
  const hint = isLinking ? "Now select its other end." : "Or Shift+click another machine.";
  return tree(
    "div",
    { class: "link-choice" },
    tree("button", button, "Select a link"),
    tree("span", { class: "soft", role: "status" }, hint),
  );
}

/**
 * Returns the content of the tab.
 *
 * @param {import("../../model/map.js").Frame} frame
 * @param {import("./parts.js").Controls} controls
 */
export function detailsTab(frame, controls) {
  const { details, endpoints, can_act } = frame;
  const isLive = controls.moment === "live";
  if (!isLive && (!details || (controls.selected && controls.selected !== details.key))) {
    const text = "A recording has the details only of what was selected at the time.";
    return [nothing(text), whyNoActions(can_act, controls)];
  }
  if (!details) {
    return [
      nothing(
        controls.selected
          ? `There are no details for ${controls.selected}.`
          : "Select a machine, link, pod or Service on the map.",
      ),
    ];
  }
  const { key, title, actions, tables } = details;
  const probe = (role, choices, text) =>
    can_act &&
    isLive &&
    choices.some((choice) => choice.key === key) &&
    tree("button", { type: "button", onclick: () => controls.probe(role, key) }, text);
  return [
    tree("h2", { class: "selection" }, title),
    isMachine(key) && linkRow(controls),
    ...actions.map((action) => actionRow(action, can_act, controls)),
    actions.length > 0 && whyNoActions(can_act, controls),
    tree(
      "div",
      { class: "probe-ends" },
      probe("source", endpoints.sources, "Probe from here"),
      probe("target", endpoints.targets, "Probe to here"),
    ),
    ...tables.map(tableOf),
    hidesCauses(frame) && causesCover("Settings, devices and actions are hidden.", controls),
  ];
}
