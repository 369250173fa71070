// The nodes on the ring, and the tags beside them.

import { shortNames } from "../../model/protocol/labels.js";
import { opinionsOf, timeLeft } from "../../model/protocol/summary.js";
import { tree } from "../patch.js";
import { arc, centeredText, disc } from "./shapes.js";

/** @typedef {import("./ring.js").Drawing} Drawing */

const STATUS_WORDS = new Map([
  ["down", "stopped"],
  ["hung", "hung"],
  ["unsupported", "no events"],
]);
// A node's tag shows its own note, such as a refutation, for this long.
const NOTE_SHOWN_S = 2;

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

/** @param {Drawing} drawing */
function tagOf(drawing, name) {
  const { state, observer, timers, time, ring } = drawing;
  const { tone, texts } = verdictOf(drawing, name);
  const timer = timers.get(name);
  const note = state.log.findLast(
    ({ kind, node, update }) => kind === "note" && update && node === name,
  );
  if (!observer && note?.label && time - note.at < NOTE_SHOWN_S)
    return { name, tone: note.tone ?? "neutral", texts: [note.label], rank: 0 };
  if (timer && tone !== "bad") {
    const left = timeLeft(timer.until, time);
    const words = tone === "good" ? [timer.label ?? ""] : texts;
    return {
      name,
      tone: "warn",
      texts: [...words.map((text) => `${text} · ${left}`), left],
      rank: 0,
    };
  }
  // In a crowd, the color is enough for what is normal.
  const isPlain = tone === "good" && (!observer || ring.names.length > 12);
  return { name, tone, texts: isPlain ? [] : texts, rank: name === observer ? -1 : 1 };
}

/** @param {Drawing} drawing */
export function tagNodes(drawing) {
  const { state, ring, labels, show } = drawing;
  for (const name of ring.names) {
    const word = STATUS_WORDS.get(state.members.get(name)?.status?.state ?? "");
    if (word) show(labels.atNode(name, word), "truth");
  }
  const tags = ring.names.map((name) => tagOf(drawing, name)).filter(({ texts }) => texts.length);
  const isCrowded = tags.length > 8;
  for (const { name, tone, texts } of tags.sort((one, other) => one.rank - other.rank))
    show(labels.atNode(name, ...texts.slice(isCrowded ? 1 : 0), ...texts.slice(-1)), tone);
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
      centeredText(place, size, texts[index]),
    );
  });
}
