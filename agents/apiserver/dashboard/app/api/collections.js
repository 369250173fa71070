// Collections that several views share, and whether all of them are up to date.

import { Collection } from "./collection.js";
import { TOPOLOGY, TopologyCopy } from "./topology.js";

// So long a collection is kept for the next view that needs it.
const KEPT_MS = 20_000;

const followed = new Map();
const watchers = new Set();

/**
 * The collection at a path.  `onChange` is called after each change, until `signal` aborts.
 */
export function follow(path, onChange, signal) {
  let entry = followed.get(path);
  if (!entry) {
    entry = { users: new Set(), timer: 0 };
    followed.set(path, entry);
    const notify = () => [...entry.users, ...watchers].forEach((tell) => tell());
    entry.collection = path === TOPOLOGY ? new TopologyCopy(notify) : new Collection(path, notify);
  }
  clearTimeout(entry.timer);
  entry.users.add(onChange);
  signal.addEventListener("abort", () => {
    entry.users.delete(onChange);
    if (entry.users.size) return;
    entry.timer = setTimeout(() => {
      entry.collection.close();
      followed.delete(path);
      watchers.forEach((tell) => tell());
    }, KEPT_MS);
  });
  return entry.collection;
}

/** Calls `onChange` whenever `isAway` may have changed. */
export function watchConnection(onChange) {
  watchers.add(onChange);
}

/** Whether the API server does not answer. */
export function isAway() {
  return [...followed.values()].some(({ collection }) => collection.error?.isAway);
}
