// The streams of the map's frames, protocol events and packets, and the actions on the map.

import { ApiError, brokenOff, request } from "./client.js";
import { Pause } from "./pause.js";
import { lines, stream } from "./stream.js";

// The server sends an empty line after two seconds without a frame.
const MAX_SILENCE_MS = 6000;

/** Follows one view of the map at a time. The cluster is polled only while a stream is open. */
export class MapStream {
  #query = "";
  #stop = new AbortController();
  #signal;
  #onFrame;
  #onError;
  #runsWhileHidden;

  /**
   * @param {AbortSignal} signal Closes the stream permanently.
   * @param {(line: any) => void} onFrame Receives each frame, or each line of events.
   * @param {(error: ApiError | null) => void} onError The last frame is no longer current; the
   *   error is null if that is because the tab is hidden.
   * @param {{runsWhileHidden?: boolean}} [options]
   */
  constructor(signal, onFrame, onError, { runsWhileHidden = false } = {}) {
    this.#runsWhileHidden = runsWhileHidden;
    this.#signal = signal;
    this.#onFrame = onFrame;
    this.#onError = onError;
    signal.addEventListener("abort", () => this.#stop.abort());
    if (!runsWhileHidden)
      document.addEventListener("visibilitychange", () => this.reopen(), { signal });
  }

  get isShowing() {
    return this.#query !== "";
  }

  /** Switches to the view with this query, or with "" to none; returns whether it is another. */
  show(query) {
    if (query === this.#query) return false;
    this.#query = query;
    this.reopen();
    return true;
  }

  /** Starts the stream again, which then repeats the present state. */
  reopen() {
    this.#stop.abort();
    if (this.#signal.aborted || !this.isShowing) return;
    this.#stop = new AbortController();
    if (document.hidden && !this.#runsWhileHidden) this.#onError(null);
    else this.#run(`podwire/map?${this.#query}`, this.#stop.signal);
  }

  async #run(path, signal) {
    const pause = new Pause();
    let watchdog = 0;
    signal.addEventListener("abort", () => clearTimeout(watchdog));
    while (!signal.aborted) {
      let frame = null;
      let isSilent = false;
      const expectLine = () => {
        clearTimeout(watchdog);
        watchdog = setTimeout(() => {
          isSilent = true;
          this.#onError(new ApiError(0, "The server is not responding.", true));
        }, MAX_SILENCE_MS);
      };
      const onText = lines((line) => {
        if (signal.aborted) return;
        if (line) frame = JSON.parse(line);
        if (frame && (line || isSilent)) this.#onFrame(frame);
        isSilent = false;
        pause.reset();
        expectLine();
      });
      expectLine();
      try {
        await stream(path, { signal, onText });
        // A server may end a stream that works; only the next attempt shows whether it is gone.
        if (!frame) throw brokenOff();
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ApiError)) throw error;
        this.#onError(error);
      }
      await pause.wait(signal);
    }
  }
}

/**
 * Performs an action; throws ApiError.
 *
 * @param {import("../model/map.js").Action} action
 * @returns {Promise<{command: string, text: string}>}
 */
export const perform = (action) =>
  request("POST", "podwire/actions", {
    body: JSON.stringify(action.request),
    type: "application/json",
  });
