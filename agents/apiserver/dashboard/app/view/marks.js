// Small things that tables and pages share.

import { h } from "./elements.js";

/** A state: a coloured dot, the word, and the reason below it. */
export function stateMark({ level, text, why }) {
  return [h("span", { class: `state ${level}` }, text), whyMark(why)];
}

/** A reason in small type; of a long one the start, as the view of the object has all of it. */
export const whyMark = (why) => why && h("span", { class: "why", title: why }, why);

/** Ready of wanted pods; `wanted` null: there is no such number. */
export function countMark({ ready, wanted, word = "" }) {
  if (wanted === null) return `${ready} ${word}`;
  const level = ready >= wanted ? "good" : ready ? "busy" : "bad";
  return h(
    "span",
    { class: `state ${wanted ? level : "idle"}` },
    `${ready}/${wanted}`,
    word && ` ${word}`,
  );
}

/** Texts, each on a line of its own. */
export const linesOf = (texts) => texts.map((text) => h("span", { class: "line" }, text));

/** Labels as small tags. */
export const tags = (texts) => texts.map((text) => h("span", { class: "tag" }, text));

/** A button of a row; screen readers say of which. */
export const rowButton = (text, name, act) =>
  h("button", { type: "button", "aria-label": `${text} ${name}`, onclick: act }, text);

/** A link of a row that looks like a button. */
export const rowLink = (text, name, href) =>
  h("a", { class: "button", "aria-label": `${text} ${name}`, href }, text);

/** A message in the place of something that cannot be shown. */
export const notice = (text, level = "idle") =>
  h("p", { class: `notice ${level}`, role: level === "bad" ? "alert" : null }, text);

/** A warning of the API server. */
export const warningMark = (text) => notice(`Warning: ${text}`, "warning");
