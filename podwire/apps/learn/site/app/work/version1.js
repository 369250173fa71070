// Imports what the first version of the storage has: one log under each of these keys.
//
//   TASK                   the visitor's session, for all tabs and again for each tab
//   TASK?LINK              the session of a link or a file, only for its tab
//   either?before-restart  the session before the last Restart

import { inputsOf, newEntry } from "./session.js";

const BEFORE_RESTART = "?before-restart";

function parseLog(text) {
  try {
    return JSON.parse(text);
  } catch {
    // The worker reports it as invalid, and it can still be saved as a file.
    return { inputs: [text] };
  }
}

/**
 * Moves the logs of these tasks into the store. A log that does not fit also stays where it is.
 *
 * @param {import("./store.js").Store} store
 * @param {string[]} tasks Other keys with the same prefix are of a site in a subdirectory.
 */
export function importVersion1(store, tasks) {
  const { lasting, ofTab, site, now } = store.host;
  const prefix = `podwire-session:${site}`;

  /** Stores an entry in place of a key, unless it is there already, and returns its ID. */
  const move = (area, key, entry) => {
    const essence = (each) => JSON.stringify([each.task, each.isShared, inputsOf(each)]);
    const isSame = (each) => essence(each) === essence(entry) && (entry.log || !each.log);
    const kept = store.all().find(isSame) ?? entry;
    if (kept === entry) entry.changedAt = Math.max(now(), store.lastChange + 1);
    if (store.save(kept)) area.write(key, null);
    else store.hold(kept);
    return kept.id;
  };

  // The tab's own logs come last, so that they are the ones to be resumed.
  for (const area of [lasting, ofTab]) {
    const keys = area.keys().filter((key) => key.startsWith(prefix));
    for (const key of new Set(keys.map((each) => each.replace(BEFORE_RESTART, "")))) {
      const [task, link] = key.slice(prefix.length).split("?");
      if (!tasks.includes(task)) continue;
      const entryOf = (text, previous) => {
        const [log, isShared] = [parseLog(text), link !== undefined];
        const given = isShared ? (log?.inputs?.length ?? 0) : 0;
        return newEntry(store, task, { log, isShared, given, previous });
      };
      const before = area.read(key + BEFORE_RESTART);
      const previous = before ? move(area, key + BEFORE_RESTART, entryOf(before)) : undefined;
      move(area, key, entryOf(area.read(key), previous));
    }
  }
}
