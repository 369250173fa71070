// The nodes on the ring, and the tags beside them.

import { subjectOf } from "../../model/protocol/focus.js";
import { shortNames } from "../../model/protocol/labels.js";
import { opinionsOf, someNames, timeLeft } from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { arc, centeredLines, disc } from "./shapes.js";

/** @typedef {import("./ring.js").Drawing} Drawing */

const STATUS_WORDS = new Map([
  ["down", "stopped"],
  ["hung", "hung"],
  ["silent", "no events"],
  ["waiting", "waiting"],
]);
// A node's tag shows its own note, such as a refutation, for this long.
const NOTE_SHOWN_S = 2;
// The summary is one line, so it counts larger groups.
const MAX_NAMES_IN_SUMMARY = 2;

/**
 * Returns what is believed of a node: its tone, and the words for it from long to short.
 *
 * @param {Drawing} drawing
 * @returns {{tone: string, texts: string[]}}
 */
function verdictOf({ state, observer }, name) {
  if (name === observer) return { tone: "observer", texts: ["point of view", "viewer"] };
  if (observer) {
    const beliefs = state.members.get(observer)?.beliefs;
    const belief = beliefs?.get(name);
    const word = belief?.state ?? (beliefs?.size ? "not a peer" : "unknown");
    return { tone: belief?.tone ?? "neutral", texts: [word] };
  }
  const opinions = opinionsOf(state, name);
  if (!opinions.length) return { tone: "neutral", texts: [] };
  const [{ state: word, tone, holders }] = opinions;
  const total = opinions.reduce((sum, each) => sum + each.holders.length, 0);
  const who =
    holders.length === 1 ? `${holders[0]} believes` : `${holders.length} of ${total} believe`;
  return { tone, texts: [`${who}: ${word}`, word] };
}

/**
 * Returns the tag of a session's timer, which stands beside the node that runs it.
 *
 * @param {import("../../model/protocol/events.js").Event} timer
 */
function ownTimerTag({ node, peer, label = "timer", until }, time) {
  // A narrow place loses the protocol's name first, as in "BGP hold timer".
  const short = label.replace(/^[A-Z]+ /, "");
  const texts = [
    `${node}'s ${short} for ${peer}`,
    `${node}'s ${short}`,
    `${node} waits for ${peer}`,
    `waits for ${peer}`,
  ].map((text) => `${text} · ${timeLeft(until, time)}`);
  return { name: node, tone: "warn", texts, word: short };
}

/**
 * Returns a node's tag: its texts from long to short, and the word for it in the summary.
 *
 * @param {Drawing} drawing
 * @param {boolean} withNote Whether a recent note of the node replaces what is believed of it.
 * @returns {{name: string, tone: string, texts: string[], word: string}[]} Empty if all is normal.
 */
function tagOf(drawing, name, withNote) {
  const { state, observer, timers, time } = drawing;
  const { tone, texts } = verdictOf(drawing, name);
  const timer = timers.get(name);
  const note = state.log.findLast(
    ({ kind, node, update }) => kind === "note" && update && node === name,
  );
  if (withNote && !observer && note?.label && time - note.at < NOTE_SHOWN_S)
    return [{ name, tone: note.tone ?? "neutral", texts: [note.label], word: note.label }];
  if (timer && timer.node === name) return [ownTimerTag(timer, time)];
  if (timer && tone !== "bad") {
    const left = timeLeft(timer.until, time);
    const words = tone === "good" ? [timer.label ?? ""] : texts;
    const timed = [...words.map((text) => `${text} · ${left}`), left];
    return [{ name, tone: "warn", texts: timed, word: words.at(-1) ?? "timer" }];
  }
  // Between tiers, the line of each session shows its state.
  const word = drawing.ring.tiers && name !== observer ? undefined : texts.at(-1);
  return word && tone !== "good" ? [{ name, tone, texts, word }] : [];
}

/**
 * Labels all these nodes if the limit allows that, and otherwise only the observer and the node in
 * focus. The others are summarized, such as `failed: node-1 and node-2`.
 *
 * @param {Drawing} drawing
 * @param {import("../../model/protocol/focus.js").LabelKind} kind
 * @param {ReturnType<typeof tagOf>} tags
 */
function labelOrSummarize({ observer, focus, labels, annotations }, kind, tags) {
  const allFit = tags.length <= annotations.remaining(kind);
  const groups = new Map();
  for (const { name, tone, texts, word } of tags) {
    const isWanted = allFit || name === observer || name === subjectOf(focus);
    if (isWanted && annotations.label(kind, tone, () => labels.atNode(name, ...texts))) continue;
    groups.set(word, { tone, names: [...(groups.get(word)?.names ?? []), name] });
  }
  for (const [word, { tone, names }] of groups)
    annotations.summarize(tone, `${word}: ${someNames(names, MAX_NAMES_IN_SUMMARY)}`);
}

/** @param {Drawing} drawing */
export function tagBeliefs(drawing) {
  const { ring, focus, annotations } = drawing;
  let tags = ring.names.flatMap((name) => tagOf(drawing, name, true));
  // Notes pass too quickly to be read in the summary.
  if (tags.length > annotations.remaining("nodes"))
    tags = ring.names.flatMap((name) => tagOf(drawing, name, name === subjectOf(focus)));
  labelOrSummarize(drawing, "nodes", tags);
}

/** @param {Drawing} drawing */
export function tagStoppedNodes(drawing) {
  const tags = drawing.ring.names.flatMap((name) => {
    const word = STATUS_WORDS.get(drawing.state.members.get(name)?.status?.state ?? "");
    const tone = word === "waiting" ? "neutral" : "truth";
    return word ? [{ name, tone, texts: [word], word }] : [];
  });
  labelOrSummarize(drawing, "faults", tags);
}

/**
 * Returns a node's rim: the share of the others that hold each opinion of it.
 *
 * @param {Drawing} drawing
 */
function rimOf({ state, ring, observer }, name, tone) {
  const [place, radius] = [ring.place(name), ring.radius];
  const opinions = observer ? [] : opinionsOf(state, name);
  if (!opinions.length) return [disc(place, radius, `rim ${tone}`)];
  const total = opinions.reduce((sum, { holders }) => sum + holders.length, 0);
  let done = 0;
  return opinions.map(({ tone, holders }) =>
    arc(place, radius, done / total, (done += holders.length) / total, `rim ${tone}`),
  );
}

/** @param {Drawing} drawing */
export function nodeShapes(drawing) {
  const { state, ring, observer, timers, update, time, measure } = drawing;
  const { texts, size } = shortNames(ring.names, ring.radius, measure);
  return ring.names.map((name, index) => {
    const place = ring.place(name);
    const status = state.members.get(name)?.status?.state ?? "";
    const { tone, texts: verdicts } = verdictOf(drawing, name);
    const timer = timers.get(name);
    const left = timer ? Math.min(1, (timer.until - time) / (timer.until - timer.since)) : 0;
    const description = [name, STATUS_WORDS.get(status), verdicts[0]].filter(Boolean).join(", ");
    const attributes = {
      class: `member ${observer ? `believed ${tone}` : ""}`,
      ...{ role: "button", tabindex: 0, "aria-label": description },
      "aria-pressed": String(name === observer),
      "data-key": `machine/${name}`,
      "data-status": status,
      "data-tone": tone,
      "data-knows": !observer && update?.knowers.has(name),
    };
    return tree(
      "g",
      attributes,
      tree("title", {}, description),
      disc(place, ring.radius, "body"),
      ...rimOf(drawing, name, tone),
      left > 0 && arc(place, ring.radius + 5.5, 1 - left, 1, "timer"),
      ...centeredLines(place, size, texts[index]),
    );
  });
}
