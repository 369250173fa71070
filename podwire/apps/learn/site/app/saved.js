// Keeps a session's input log in the browser, so that a reload can replay it.

/** @typedef {{inputs?: unknown[], end?: unknown}} Log The worker defines and checks the rest. */

// Sites on one host share the storage, so a key has the site's path.
const PREFIX = `podwire-session:${new URL(".", location.href).pathname}`;

/** Returns the text under a key; the browser may block the storage itself. */
function read(storage, key) {
  try {
    return globalThis[storage].getItem(key);
  } catch {
    return null;
  }
}

/** Stores a text or, for null, removes it; returns false if the browser does not allow that. */
function write(storage, key, text) {
  try {
    if (text === null) globalThis[storage].removeItem(key);
    else globalThis[storage].setItem(key, text);
    return true;
  } catch {
    return false;
  }
}

export class SavedLog {
  #key;
  #storages;

  /**
   * Each tab reloads its own log, and a new tab continues the one that was saved last. A session
   * that is `ofTab` leaves the visitor's own work on its lesson untouched.
   *
   * @param {string} name
   * @param {boolean} ofTab
   */
  constructor(name, ofTab) {
    this.#key = PREFIX + name;
    this.#storages = ofTab ? ["sessionStorage"] : ["sessionStorage", "localStorage"];
  }

  /** @returns {Log | null} */
  read() {
    const text = this.#storages.map((each) => read(each, this.#key)).find(Boolean);
    try {
      return text ? JSON.parse(text) : null;
    } catch {
      // The worker reports it as invalid, and it can still be saved as a file.
      return { inputs: [text] };
    }
  }

  /** Replaces the log, or removes it for null; returns whether that has worked. */
  write(log, onlyForTab = false) {
    const text = log && JSON.stringify(log);
    const storages = onlyForTab ? ["sessionStorage"] : this.#storages;
    return storages.map((each) => write(each, this.#key, text)).every(Boolean);
  }

  /** Returns the inputs that another tab has stored in place of this log, or else undefined. */
  inputsOf({ key, newValue }) {
    if (key !== this.#key) return undefined;
    try {
      return JSON.parse(newValue)?.inputs ?? [];
    } catch {
      return [];
    }
  }
}
