// A copy of one collection of objects, kept up to date by list and watch.

import { ApiError, request } from "./client.js";
import { Pause, endPauses } from "./pause.js";
import { lines, stream } from "./stream.js";

// Where watches take HTTP connections, each lasts so long, that others have their turn.
const BRIEF_S = 2;

export class Collection {
  /** Objects by uid. */
  objects = new Map();
  isLoaded = false;
  /** @type {ApiError | null} Why it is not up to date. */
  error = null;
  #version = "";
  #path;
  #onChange;
  #stop = new AbortController();

  /** Follows a path, which may have a query, until it is closed. */
  constructor(path, onChange) {
    this.#path = path;
    this.#onChange = onChange;
    this.#run(this.#stop.signal);
  }

  close() {
    this.#stop.abort();
  }

  async #run(signal) {
    const pause = new Pause();
    while (!signal.aborted) {
      try {
        if (!this.#version) await this.#list(signal);
        await this.#watch(signal, pause);
        await pause.wait(signal);
      } catch (error) {
        if (signal.aborted) return;
        // 410: the server no longer knows the changes since our version.
        if (error.code === 410) this.#version = "";
        else if (error instanceof ApiError) this.#report(error);
        else throw error;
        await pause.wait(signal);
      }
    }
  }

  #report(error) {
    this.error = error;
    this.#onChange();
  }

  #address(parameters) {
    const query = new URLSearchParams(parameters);
    return `${this.#path}${this.#path.includes("?") ? "&" : "?"}${query}`;
  }

  async #list(signal) {
    const list = await request("GET", this.#path, { signal });
    const before = this.objects;
    this.objects = new Map();
    for (const item of list.items) {
      this.objects.set(item.metadata.uid, newer(before.get(item.metadata.uid), item));
    }
    this.#version = list.metadata.resourceVersion;
    this.isLoaded = true;
    this.#report(null);
  }

  async #watch(signal, pause) {
    /** @type {ApiError | null} */
    let refusal = null;
    const query = { watch: "1", allowWatchBookmarks: "1", resourceVersion: this.#version };
    await stream(this.#address(query), {
      signal,
      brief: `&timeoutSeconds=${BRIEF_S}`,
      onOpen: () => {
        pause.reset();
        if (!this.error) return;
        this.#report(null);
        endPauses();
      },
      onText: lines((line) => {
        const { type, object } = JSON.parse(line);
        if (type === "ERROR") {
          refusal = new ApiError(object.code, object.message);
          return;
        }
        this.#version = object.metadata.resourceVersion;
        if (type === "BOOKMARK") return;
        if (type === "DELETED") this.objects.delete(object.metadata.uid);
        else this.objects.set(object.metadata.uid, object);
        this.#onChange();
      }),
    });
    if (refusal) throw refusal;
  }
}

/** The known object if it has not changed. */
function newer(known, item) {
  return known?.metadata.resourceVersion === item.metadata.resourceVersion ? known : item;
}
