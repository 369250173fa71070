// The position in a history: live, paused or replaying.

import { History } from "./history.js";

/** The speeds of a replay, as divisors of real time. */
export const SLOWDOWNS = [1, 2, 5, 10, 20];
// The live protocol view is this far behind, so that it knows which messages arrive.
const PROTOCOL_LAG_S = 0.5;

export class Player {
  /** "cluster" or "protocol". */
  view = "cluster";
  slowdown = 1;
  isPlaying = false;
  /** @type {History | null} A copy, so that the recording's limits cannot discard what is shown. */
  #held = null;
  #time = 0;
  #source;

  /**
   * @param {History} source
   * @param {boolean} isRecording Whether the source grows, so that there is a present to follow.
   */
  constructor(source, isRecording) {
    this.#source = source;
    this.isRecording = isRecording;
    if (!isRecording) this.seek(source.start);
  }

  get isLive() {
    return this.#held === null;
  }

  get history() {
    return this.#held ?? this.#source;
  }

  get time() {
    return this.isLive ? this.#present : this.#time;
  }

  /** How many seconds the position is behind the end of the recording. */
  get age() {
    return this.#source.end - this.time;
  }

  get #present() {
    const { start, end } = this.#source;
    return Math.max(start, end - (this.view === "protocol" ? PROTOCOL_LAG_S : 0));
  }

  /** Pauses at a time of the history. */
  seek(time) {
    this.#held ??= History.from(this.#source);
    this.#time = Math.min(Math.max(time, this.#held.start), this.#held.end);
    this.isPlaying = false;
  }

  /** Pauses, or continues from the current position. */
  toggle() {
    if (this.isLive || this.isPlaying) return this.seek(this.time);
    if (!this.isRecording && this.#time >= this.history.end) this.seek(this.history.start);
    this.isPlaying = true;
  }

  /** Pauses at the next event, or with a negative `direction` at the previous one. */
  step(direction) {
    const { time } = this;
    const find = () => {
      const stops = this.history.stops(this.view);
      return direction < 0
        ? stops.findLast(({ at }) => at < time)
        : stops.find(({ at }) => at > time);
    };
    if (direction > 0 && !this.isLive && !find()) this.#catchUp();
    this.seek(find()?.at ?? (direction < 0 ? this.history.start : this.history.end));
  }

  goLive() {
    if (!this.isRecording) return;
    this.#held = null;
    this.isPlaying = false;
  }

  /** Advances a replay by `seconds` of real time. One that reaches the present continues live. */
  tick(seconds) {
    if (!this.isPlaying) return;
    this.#time += seconds / this.slowdown;
    if (!this.isRecording) {
      if (this.#time >= this.history.end) this.seek(this.#time);
    } else if (this.#time >= this.#present) this.goLive();
    else if (this.#time >= this.history.end - PROTOCOL_LAG_S) this.#catchUp();
  }

  /** Extends the held history with what has been recorded since the pause. */
  #catchUp() {
    this.#held = History.from(this.#source);
    this.#time = Math.max(this.#time, this.#held.start);
  }
}
