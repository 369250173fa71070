// A copy of the cluster's topology, kept up to date by its stream of events.

import { applyEvent } from "../model/topology.js";
import { ApiError } from "./client.js";
import { Pause } from "./pause.js";
import { lines, stream } from "./stream.js";

export const TOPOLOGY = "podwire/topology";

/** Has the interface of a Collection; its only object is the topology. */
export class TopologyCopy {
  objects = new Map();
  isLoaded = false;
  /** @type {ApiError | null} Why it is not up to date. */
  error = null;
  #stop = new AbortController();

  constructor(onChange) {
    this.#run(onChange, this.#stop.signal);
  }

  get value() {
    return this.objects.get(TOPOLOGY);
  }

  close() {
    this.#stop.abort();
  }

  async #run(onChange, signal) {
    const pause = new Pause();
    while (!signal.aborted) {
      // Each stream begins with a snapshot, so nothing is lost between two of them.
      const onText = lines((line) => {
        this.objects.set(TOPOLOGY, applyEvent(this.value, JSON.parse(line)));
        [this.isLoaded, this.error] = [true, null];
        pause.reset();
        onChange();
      });
      try {
        await stream(TOPOLOGY, { signal, brief: "?timeoutSeconds=2", onText });
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof ApiError)) throw error;
        this.error = error;
        onChange();
      }
      await pause.wait(signal);
    }
  }
}
