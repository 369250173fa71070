// Builds a lesson's text from the elements that the export made of its Markdown; see
// podwire/apps/learn/prose/elements.py. Nothing is parsed here.

import { h } from "./map/view/elements.js";

/** Returns a block of commands; a click on one calls `onType` with it. */
export function commandBlock(commands, onType) {
  const button = (text) =>
    h(
      "button",
      { type: "button", title: "Type in the terminal", onclick: () => onType(text) },
      text,
    );
  return h("div", { class: "commands" }, commands.map(button));
}

/** Returns a text; a click on a command calls `onType` with it. */
export function prose(elements, onType) {
  const build = (element) => {
    if (typeof element === "string") return element;
    if (element.commands) return commandBlock(element.commands, onType);
    return h(element.tag, element.attributes, element.children.map(build));
  };
  return h("div", { class: "prose" }, elements.map(build));
}
