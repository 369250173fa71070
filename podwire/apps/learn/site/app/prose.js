// Builds a lesson's text from the elements that the export made of its Markdown; see
// podwire/apps/learn/prose/elements.py. Nothing is parsed here.

import { fragmentOfTask } from "./link.js";
import { h } from "./map/view/elements.js";

// What precedes each name in "the lessons `a`, `b` and `c`". Elsewhere, `conntrack` is a command.
const BEFORE_LESSON_NAME = /\blessons?(\s+`,?(\s+(and|or))?)*\s+$/i;

/** Returns the elements of a text, with links where it names one of these lessons. */
export function withLessonLinks(elements, names) {
  let before = "";
  return elements.map((element) => {
    const followsLesson = BEFORE_LESSON_NAME.test(before);
    before += typeof element === "string" ? element : "`";
    const { tag, children } = element;
    if (!children || tag === "a") return element;
    if (tag === "code" && followsLesson && names.includes(children[0])) {
      return { tag: "a", attributes: { href: fragmentOfTask(children[0]) }, children: [element] };
    }
    return { ...element, children: withLessonLinks(children, names) };
  });
}

/** Returns a block of commands; a click on one calls `onType` with it. */
export function commandBlock(commands, onType) {
  const button = (text) =>
    h(
      "button",
      { type: "button", title: "Type in the terminal", onclick: () => onType(text) },
      text,
    );
  const usage = h("p", { class: "soft" }, "Click a command to type it, then press Enter.");
  return h("div", { class: "commands" }, usage, commands.map(button));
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
