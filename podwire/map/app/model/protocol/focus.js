// Decides what the picture spells out. It shows the event in focus, and summarizes the rest.

/**
 * @typedef {import("./events.js").Event} Event
 * @typedef {keyof typeof MAX_LABELS} LabelKind
 */

/**
 * The most labels of each kind in one picture: nine in all, which a reader takes in before the
 * next event. With one shared limit, short-lived messages would make the other labels flicker.
 */
export const MAX_LABELS = { faults: 2, nodes: 3, lines: 1, messages: 3 };
// After this time without an event, nothing is in focus, and the caption describes the state.
const FOCUS_S = 6;

/**
 * Returns the event in focus, which is also the caption's headline.
 *
 * @param {import("./state.js").ProtocolState} state
 */
export const focusOf = ({ headline }, time) =>
  headline && time - headline.at < FOCUS_S ? headline : null;

/**
 * Returns the node that an event is about, or "".
 *
 * @param {Event | null} event
 */
export const subjectOf = (event) => (event?.peer || event?.node) ?? "";

/**
 * Splits items into those to draw and those to summarize. If there are more than `limit`, only the
 * most relevant one is drawn, because an arbitrary few would look like all of them.
 *
 * @template Item
 * @param {Item[]} items
 * @param {number} limit
 * @param {(item: Item) => number} relevanceOf 0 for an item that is unrelated to the focus.
 */
export function splitByFocus(items, limit, relevanceOf) {
  const sorted = items.toSorted((one, other) => relevanceOf(other) - relevanceOf(one));
  let count = items.length;
  if (count > limit) count = relevanceOf(sorted[0]) > 0 ? 1 : 0;
  return { drawn: sorted.slice(0, count), rest: sorted.slice(count) };
}
