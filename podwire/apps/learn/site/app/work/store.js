// Keeps the visitor's sessions and solved lessons in the browser's storage.
//
// Each session has a key of its own, so no session can overwrite another. Nothing is evicted: the
// limit is the browser's quota, and only the visitor deletes work.

/**
 * @typedef {object} Entry A stored session.
 * @property {number} version
 * @property {string} id
 * @property {string} task The name of its lesson or playground.
 * @property {any} log Its inputs, which the worker defines and checks; null after Restart.
 * @property {number} changedAt The time of the last change; two tabs also compare it.
 * @property {boolean} isShared Whether it goes back to a link or a file.
 * @property {number} given How many of its first inputs came from that link or file.
 * @property {string} [previous] The session to which Undo returns after Restart.
 * @property {Record<string, string>} [lines] By terminal, what is typed but not entered yet.
 * @property {{name: string, original: string, text: string}} [draft] The editor's unsaved text.
 */

// Version 1 had one log for each lesson; see `importVersion1`.
export const VERSION = 2;

/** One of the browser's storages, which can be full or blocked; no method throws. */
export class Area {
  #open;

  /** @param {() => Storage} open */
  constructor(open) {
    this.#open = open;
  }

  keys() {
    return this.#attempt([], (storage) =>
      Array.from({ length: storage.length }, (_, index) => storage.key(index)),
    );
  }

  read(key) {
    return this.#attempt(null, (storage) => storage.getItem(key));
  }

  /** Stores a text or, for null, removes it; returns whether that has worked. */
  write(key, text) {
    return this.#attempt(false, (storage) => {
      if (text === null) storage.removeItem(key);
      else storage.setItem(key, text);
      return true;
    });
  }

  #attempt(fallback, use) {
    try {
      return use(this.#open());
    } catch {
      return fallback;
    }
  }
}

/** @returns {Entry | null} Null for a text that is damaged, or of a later version. */
function parseEntry(text) {
  try {
    const entry = JSON.parse(text);
    return entry.version === VERSION ? entry : null;
  } catch {
    return null;
  }
}

export class Store {
  /** @type {Map<string, string>} By their IDs, the entries that will not outlast this tab. */
  #unsaved = new Map();
  // For a browser that blocks the storage.
  #solvedSinceLoading = new Set();
  #prefix;

  /**
   * @param {object} host
   * @param {Area} host.lasting Shared by all tabs.
   * @param {Area} host.ofTab Survives only a reload.
   * @param {string} host.site The site's path, because sites on one host share the storage.
   * @param {() => number} host.now
   * @param {() => string} host.newId
   */
  constructor(host) {
    this.host = host;
    this.#prefix = `podwire-work:${host.site}#`;
    for (const id of this.#idsIn(host.ofTab)) {
      this.#unsaved.set(id, host.ofTab.read(this.#prefix + id));
    }
  }

  /** Whether closing the tab would lose work. */
  get hasUnsaved() {
    return this.#unsaved.size > 0;
  }

  /** The latest `changedAt` of all sessions. */
  get lastChange() {
    return this.all()[0]?.changedAt ?? 0;
  }

  isUnsaved(id) {
    return this.#unsaved.has(id);
  }

  get(id) {
    return parseEntry(this.#unsaved.get(id) ?? this.host.lasting.read(this.#prefix + id));
  }

  /** Returns all sessions, with the most recently changed one first. */
  all() {
    const ids = new Set([...this.#idsIn(this.host.lasting), ...this.#unsaved.keys()]);
    const entries = [...ids].flatMap((id) => this.get(id) ?? []);
    return entries.sort((one, other) => other.changedAt - one.changedAt);
  }

  /** Stores a session for all tabs; returns false if the browser does not allow that. */
  save(entry) {
    const key = this.#prefix + entry.id;
    if (!this.host.lasting.write(key, JSON.stringify(entry))) return false;
    this.#unsaved.delete(entry.id);
    this.host.ofTab.write(key, null);
    return true;
  }

  /** Keeps a session that `save` has failed to store, for as long as this tab can. */
  hold(entry) {
    const text = JSON.stringify(entry);
    this.#unsaved.set(entry.id, text);
    this.host.ofTab.write(this.#prefix + entry.id, text);
  }

  /** Deletes a session, and uses its room for those that have not fitted. */
  remove(id) {
    this.#unsaved.delete(id);
    for (const area of [this.host.lasting, this.host.ofTab]) area.write(this.#prefix + id, null);
    for (const entry of [...this.#unsaved.values()].map(parseEntry)) if (entry) this.save(entry);
  }

  isSolved(lesson) {
    const mark = this.host.lasting.read(this.#solvedKey(lesson));
    return mark !== null || this.#solvedSinceLoading.has(lesson);
  }

  markSolved(lesson) {
    this.#solvedSinceLoading.add(lesson);
    this.host.lasting.write(this.#solvedKey(lesson), new Date(this.host.now()).toISOString());
  }

  #solvedKey(lesson) {
    return `podwire-solved:${this.host.site}${lesson}`;
  }

  #idsIn(area) {
    const keys = area.keys().filter((key) => key.startsWith(this.#prefix));
    return keys.map((key) => key.slice(this.#prefix.length));
  }
}
