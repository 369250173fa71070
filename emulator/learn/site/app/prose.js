// Lays out a lesson's plain text: it joins wrapped lines, and indented lines are commands.

import { h } from "./map/view/elements.js";

const LIST_ITEM = /^([-*]|\d+[.)]) /;

/** Returns a block of commands; a click on one calls `onType` with it. */
export function commandBlock(commands, onType) {
  const button = (text) =>
    h(
      "button",
      { type: "button", title: "Type in the terminal", onclick: () => onType(text) },
      text,
    );
  return h("div", { class: "commands" }, commands.filter((text) => text.trim()).map(button));
}

/** Whether a line belongs to the block of the line before it. */
function continues({ indent, lines }, line) {
  const own = line.search(/\S/);
  if (indent > 0) return own >= indent;
  return own >= 0 && !LIST_ITEM.test(line) && (own === 0 || LIST_ITEM.test(lines[0]));
}

/** Returns the paragraphs and command blocks of a text. */
export function prose(text, onType) {
  const blocks = [];
  for (const line of text.split("\n")) {
    const last = blocks.at(-1);
    if (last && last.indent >= 0 && continues(last, line)) last.lines.push(line.slice(last.indent));
    else blocks.push({ indent: line.search(/\S/), lines: [line.trimStart()] });
  }
  return blocks
    .filter(({ indent }) => indent >= 0)
    .map(({ indent, lines }) =>
      indent ? commandBlock(lines, onType) : h("p", {}, lines.join(" ")),
    );
}
