// The messages that are under way, or were a moment ago.

import { FLIGHT_S, LOST_AFTER_S, ROUND_S } from "../../model/protocol/events.js";
import { subjectOf } from "../../model/protocol/focus.js";
import { distance, partOf, pointAt } from "../../model/protocol/geometry.js";
import { tree } from "../patch.js";
import { arrow, cross, disc, line } from "./shapes.js";

/**
 * @typedef {import("../../model/protocol/events.js").Event} Event
 * @typedef {import("./ring.js").Drawing} Drawing
 */

// How long a message that belongs to no round stays after it was sent.
const SHOWN_S = { prominent: 1, faint: 0.4 };
const FADE_S = 0.25;
// A round with three helpers has 13 messages. Beyond these numbers, the oldest ones disappear.
const MAX_PROMINENT = 16;
const MAX_FAINT = 48;
// A message that does not arrive ends at a fence, just before a stopped node, or else on its way.
const LOST_AT = { node: 0.88, way: 0.62 };
const AT_FENCE_PX = 14;
// A message's label is at this share of its curve, and appears when the message has passed it.
const LABEL_AT = 0.35;

/** @param {Drawing} drawing */
function lostAt({ state, fences }, points, { peer }) {
  const isAtFence = (point) => fences.some((post) => distance(point, post) < AT_FENCE_PX);
  const index = points.findIndex(isAtFence);
  if (index >= 0) return Math.max(0.1, index / (points.length - 1));
  return state.isUp(peer) ? LOST_AT.way : LOST_AT.node;
}

/**
 * Whether a message is drawn in full. One that is unrelated to the event in focus is not.
 *
 * @param {Drawing} drawing
 * @param {Event} event
 */
function isProminent({ observer, focus }, { node, peer, prober, probed, isAside, routine }) {
  if (!prober) {
    const ends = observer ? [observer] : [focus?.node, focus?.peer].filter(Boolean);
    return !routine && (!ends.length || ends.includes(node) || ends.includes(peer));
  }
  if (observer) return prober === observer;
  return !isAside && (!focus?.node || prober === focus.node || probed === subjectOf(focus));
}

/**
 * Returns a message's curve, how much of it the message has covered, and whether it is lost.
 *
 * @param {Drawing} drawing
 * @param {Event} event
 */
function flightOf(drawing, event, time, recordedUntil) {
  const { at, t, arrives, isTraced, node, peer } = event;
  const curve = drawing.ring.curve(node, peer, 1);
  const isMissing = arrives === undefined && Boolean(isTraced);
  const end = isMissing ? lostAt(drawing, curve, event) : 1;
  const share = Math.min(end, (time - at) / ((arrives ?? at + FLIGHT_S) - at));
  const isLost = isMissing && share === end && recordedUntil - t > LOST_AFTER_S;
  return { curve, share, isLost, points: partOf(curve, 0, share) };
}

/**
 * Labels the first message of each kind; of many kinds, the one that began it and the newest.
 *
 * @param {Drawing} drawing
 * @param {(ReturnType<typeof flightOf> & {label?: string, tone: string})[]} messages
 */
function labelMessages({ labels, annotations }, messages) {
  const firstByText = new Map();
  for (const message of messages) {
    const text = message.isLost ? `${message.label} lost` : message.label;
    const isUnderWay = message.isLost || message.share > LABEL_AT;
    if (isUnderWay && !firstByText.has(text)) firstByText.set(text, message);
  }
  const kinds = [...firstByText];
  kinds.splice(1, kinds.length - annotations.remaining("messages"));
  for (const [text, message] of kinds) {
    const { isLost, points, curve } = message;
    annotations.label("messages", classesOf(message), () =>
      isLost ? labels.onCurve(points, text, 0.45) : labels.onCurve(curve, text, LABEL_AT),
    );
  }
}

const classesOf = ({ isLost, tone }) => (isLost ? "lost bad" : `notable ${tone}`);

/**
 * @param {Drawing} drawing
 * @param {import("../../model/history.js").History} history
 * @param {boolean} isStill Whether messages appear complete instead of moving.
 */
export function messageLines(drawing, history, isStill) {
  const { ring, time, observer, labels } = drawing;
  const recent = history
    .recent(time, 2 * ROUND_S)
    .filter(
      ({ kind, node, peer, at }) =>
        kind === "sent" && at < time && node !== peer && ring.has(node, peer),
    );
  const select = (events, endOf, most) =>
    events
      .filter((event) => endOf(event) > time)
      .slice(-most)
      .map((event) => ({
        ...flightOf(drawing, event, isStill ? Infinity : time, history.end),
        label: event.label,
        isFading: endOf(event) - time < FADE_S / 2,
        tone: event.tone ?? "",
        attributes: {
          opacity: Math.min(1, (endOf(event) - time) / FADE_S).toFixed(2),
          "data-label": event.label,
          "data-hops": `${event.node} ${event.peer}`,
        },
      }));
  const prominent = select(
    recent.filter((event) => isProminent(drawing, event)),
    ({ at, until }) => until ?? at + SHOWN_S.prominent,
    MAX_PROMINENT,
  );
  const concerns = ({ node, peer }) => !observer || node === observer || peer === observer;
  const faint = select(
    recent.filter((event) => !isProminent(drawing, event) && concerns(event)),
    ({ at, arrives }) => (arrives ?? at + FLIGHT_S) - FLIGHT_S + SHOWN_S.faint,
    MAX_FAINT,
  );
  for (const { isLost, points } of prominent) if (isLost) labels.reserve(pointAt(points, 1), 14);
  labelMessages(
    drawing,
    prominent.filter(({ isFading }) => !isFading),
  );

  const faintShape = ({ points, isLost, tone, attributes }) => {
    const end = isLost ? cross(pointAt(points, 1), 3) : disc(pointAt(points, 1), 2.5, "head");
    return tree("g", { class: `routine ${tone}`, ...attributes }, line(points), end);
  };
  const prominentShape = ({ points, isLost, tone, attributes }) => {
    const shapes = isLost ? [line(points), cross(pointAt(points, 1), 6)] : arrow(points, 11);
    return tree("g", { class: classesOf({ isLost, tone }), ...attributes }, ...shapes);
  };
  return [...faint.map(faintShape), ...prominent.map(prominentShape)];
}
