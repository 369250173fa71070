// Captures at one interface until it is stopped, whether or not a page shows the packets.

import { Capture } from "../model/packets.js";
import { MapStream } from "./map.js";

/** @typedef {import("../model/map.js").CapturePoint} CapturePoint */

/** Dispatches the event "change" whenever its state or its packets change. */
export class Capturing extends EventTarget {
  capture = new Capture();
  /** @type {CapturePoint | undefined} */
  point;
  /** The key of the element at which the capture began. */
  element = "";
  /** @type {CapturePoint[]} The interfaces of that element. */
  choices = [];
  isStopped = false;
  /** @type {import("../model/packets.js").Line | null} The newest line of the open stream. */
  #line = null;
  #problem = "";
  #stream = new MapStream(
    new AbortController().signal,
    (line) => this.#receive(line),
    (error) => this.#receive({ problem: error?.message }),
    // The user may switch to a terminal, to cause the traffic.
    { runsWhileHidden: true },
  );

  /**
   * Discards the packets, and captures at one of an element's interfaces.
   *
   * @param {string} element
   * @param {CapturePoint[]} choices
   * @param {CapturePoint} point
   */
  begin(element, choices, point) {
    Object.assign(this, { element, choices, point, isStopped: false });
    this.capture.clear();
    this.#connect();
  }

  /** @param {CapturePoint[]} points The interfaces that the capture's element has now. */
  follow(points) {
    if (!this.point) return;
    const same = points.find(({ name }) => name === this.point?.name);
    // A machine that is down lists fewer interfaces, which must not end a capture.
    this.choices = same ? points : [...points, this.point];
    if (!same || same.query === this.point.query) return;
    // A recreated pod has the same name, but another address and perhaps another node.
    this.point = same;
    this.#connect();
  }

  /** Stops or resumes; the packets stay. */
  toggle() {
    this.isStopped = !this.isStopped;
    this.#connect();
  }

  /** @returns {[text: string, tone: string]} The tone is "" unless the capture runs. */
  get status() {
    if (!this.point) return ["", ""];
    const { label } = this.point;
    if (this.isStopped) return [`Stopped at ${label}`, ""];
    if (this.#problem) return [this.#problem, "bad"];
    return this.#line ? [`Capturing at ${label}`, "good"] : [`Starting at ${label}`, "busy"];
  }

  #connect() {
    if (this.#stream.show(this.isStopped ? "" : (this.point?.query ?? ""))) {
      this.#line = null;
      this.#problem = "";
    }
    this.dispatchEvent(new Event("change"));
  }

  /** @param {import("../model/packets.js").Line} line */
  #receive(line) {
    this.#problem = line.problem ?? "";
    // After a silence, the stream repeats its last line.
    if (!line.problem && line !== this.#line) {
      this.#line = line;
      this.capture.add(line);
    }
    this.dispatchEvent(new Event("change"));
  }
}
