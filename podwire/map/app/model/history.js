// The bounded history of the map's frames and of the protocol's events.

import { countUntil, isHeadline, isNotable, marker, shownAt } from "./protocol/events.js";
import { Schedule } from "./protocol/schedule.js";
import { ProtocolState } from "./protocol/state.js";

/**
 * @typedef {import("./protocol/events.js").Event} Event
 * @typedef {{at: number, tone: string}} Stop A moment at which something happened.
 *
 * @typedef {object} Entry A frame, which is shown from `at` until the next one.
 * @property {number} at
 * @property {string} json The frame, which needs less memory as text; "" starts a gap.
 * @property {string} tone The tone of what is new in it, or "" if only numbers have changed.
 */

/** The history ends at whichever limit it reaches first. */
export const LIMITS = {
  seconds: 600,
  // A small cluster with traffic sends two frames of about 40,000 characters a second.
  frameCharacters: 48_000_000,
  // 32 gossip nodes without a fault report about 70 messages a second.
  events: 100_000,
};
// Discarding copies the lists, so it frees this share of a limit at a time.
const DISCARDED_SHARE = 0.1;
const TONES = { info: "neutral", change: "change", warning: "warn", error: "bad" };

/** What was recorded between `start` and `end`, in the server's Unix seconds. */
export class History {
  start = 0;
  end = 0;
  /** @type {Entry[]} */
  frames = [];
  /** @type {Event[]} Sorted by `at`. Those before `start` restore the state at that time. */
  events = [];
  /** @type {import("./protocol/events.js").Protocol | null} */
  protocol = null;

  /** @type {{entry: Entry | null, frame: import("./map.js").Frame | null}} */
  #parsed = { entry: null, frame: null };
  /** @type {{state: ProtocolState, count: number, last: Event | undefined} | null} */
  #cursor = null;

  /** Returns an independent history with the content of another one, or of its JSON. */
  static from({ start, end, frames, events, protocol }) {
    const content = { start, end, frames: [...frames], events: [...events], protocol };
    return Object.assign(new History(), content);
  }

  /** Returns the last frame until `time`, and whether it was still current then. */
  frameAt(time) {
    const count = Math.max(1, countUntil(this.frames, time));
    const isCurrent = Boolean(this.frames[count - 1]?.json);
    const entry = this.frames[count - (isCurrent ? 1 : 2)] ?? null;
    if (entry !== this.#parsed.entry)
      this.#parsed = { entry, frame: entry ? JSON.parse(entry.json) : null };
    return { frame: this.#parsed.frame, isCurrent };
  }

  /** Returns the protocol's state at `time`; the next call may change the returned object. */
  stateAt(time) {
    const count = countUntil(this.events, time);
    let cursor = this.#cursor;
    // An event that was inserted or discarded before the cursor has moved the last one.
    if (!cursor || cursor.count > count || cursor.last !== this.events[cursor.count - 1])
      cursor = { state: new ProtocolState(), count: 0, last: undefined };
    for (let index = cursor.count; index < count; index++) cursor.state.apply(this.events[index]);
    this.#cursor = { state: cursor.state, count, last: this.events[count - 1] };
    return cursor.state;
  }

  /** Returns the events of the `seconds` until `time`. */
  recent(time, seconds) {
    return this.events.slice(
      countUntil(this.events, time - seconds),
      countUntil(this.events, time),
    );
  }

  /**
   * Returns the moments of a view that stepping visits, in order.
   *
   * @param {string} view
   * @param {boolean} [onlyHeadlines]
   * @returns {Stop[]}
   */
  stops(view, onlyHeadlines = false) {
    const found =
      view === "protocol"
        ? this.events
            .filter(onlyHeadlines ? isHeadline : isNotable)
            .map((event) => ({ at: shownAt(event), tone: event.tone ?? "neutral" }))
        : this.frames.filter(({ tone }) => tone);
    return found
      .filter(({ at }) => at >= this.start && at <= this.end)
      .sort((one, other) => one.at - other.at);
  }
}

/** Appends what the server sends to a history, and keeps that within its limits. */
export class Recorder {
  history = new History();
  #schedule = new Schedule();
  #characters = 0;
  /** @type {Set<string>} */
  #news = new Set();
  #hasEventGap = false;
  #limits;

  constructor(limits = LIMITS) {
    this.#limits = limits;
  }

  /** @param {import("./map.js").Frame} frame */
  addFrame(frame) {
    const { frames } = this.history;
    const news = newsOf(frame);
    const added = [...news].filter(([name]) => !this.#news.has(name)).map(([, tone]) => tone);
    const isChanged = added.length > 0 || news.size !== this.#news.size;
    // A user's change often shares a frame with its effects, and is the moment to look for.
    const tone = ["change", "bad", "warn"].find((each) => added.includes(each)) ?? "neutral";
    this.#news = new Set(news.keys());
    if (!frames.length) this.history.start = frame.now;
    const at = Math.max(frame.now, frames.at(-1)?.at ?? 0);
    const json = JSON.stringify(frame);
    frames.push({ at, json, tone: isChanged ? tone : "" });
    this.#characters += json.length;
    this.advance(at);
  }

  /** Notes that frames are missing from now until the next one. */
  interruptFrames() {
    const { frames, end } = this.history;
    if (frames.at(-1)?.json) frames.push({ at: end + 0.001, json: "", tone: "" });
  }

  /** @param {import("./protocol/events.js").Line} line */
  addLine({ now, protocol, nodes, omitted, tiers, events = [] }) {
    const first = events.reduce((least, { t }) => Math.min(least, t), now);
    const own = [
      protocol && marker("opened", first),
      this.#hasEventGap && marker("resumed", Math.max(first, this.history.end)),
      nodes && marker("ring", first, { nodes, omitted, tiers }),
    ].flatMap((each) => each || []);
    this.#hasEventGap = false;
    this.history.protocol = protocol ?? this.history.protocol;
    this.#schedule.add([...own, ...events]);
    this.advance(now);
  }

  /** Notes that events are missing from now until the next line. */
  interruptEvents() {
    if (this.#hasEventGap || !this.history.protocol) return;
    this.#hasEventGap = true;
    this.#schedule.add([marker("gap", this.history.end)]);
  }

  /** Extends the history to `now`. */
  advance(now) {
    const { history } = this;
    history.end = Math.max(history.end, now);
    for (const event of this.#schedule.take(history.end))
      history.events.splice(countUntil(history.events, event.at), 0, event);
    const start = this.#earliestAllowed();
    if (start > history.start) this.#discardUntil(start);
  }

  #earliestAllowed() {
    const { start, end, frames, events } = this.history;
    const { seconds, frameCharacters, events: maxEvents } = this.#limits;
    const kept = 1 - DISCARDED_SHARE;
    const starts = [start];
    if (end - start > seconds) starts.push(end - kept * seconds);
    if (events.length > maxEvents)
      starts.push(events[events.length - Math.ceil(kept * maxEvents)].at);
    if (this.#characters > frameCharacters) {
      let [index, rest] = [0, this.#characters];
      while (rest > kept * frameCharacters && index < frames.length - 1)
        rest -= frames[index++].json.length;
      starts.push(frames[index].at);
    }
    return Math.min(end, Math.max(...starts));
  }

  #discardUntil(start) {
    const { history } = this;
    const first = history.frames.findLastIndex(({ at, json }) => at <= start && json);
    for (const { json } of history.frames.splice(0, first)) this.#characters -= json.length;
    const later = history.events.slice(countUntil(history.events, start));
    history.events = history.stateAt(start).snapshot().concat(later);
    history.start = start;
  }
}

/**
 * Returns the tone of each event, finding and fault of a frame, by its identity.
 *
 * @param {import("./map.js").Frame} frame
 * @returns {Map<string, string>}
 */
function newsOf({ events, findings, faults }) {
  const news = new Map();
  for (const { at, text, level } of events) news.set(`event ${at} ${text}`, TONES[level]);
  for (const { kind, key } of findings) news.set(`finding ${kind} ${key}`, "bad");
  for (const { text } of faults) news.set(`fault ${text}`, "bad");
  return news;
}
