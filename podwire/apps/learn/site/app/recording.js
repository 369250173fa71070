// The page's copy of a session's input log: it saves the log, and hands it out as a link or a file.

import { fragmentOf, MAX_LINK_CHARS } from "./link.js";
import { h } from "./map/view/elements.js";
import { SavedLog } from "./saved.js";

// Each input is saved immediately, but the time after the last one only this often.
const SAVE_INTERVAL_MS = 5000;
// The browser reads a download's blob soon after the click.
const DOWNLOAD_MS = 60_000;

export class Recording {
  /** @type {any} The log that the cluster replays or continues; null for a new session. */
  log;
  // Whether the browser lacks some of the log's inputs.
  isUnsaved = false;
  // Whether it lacks them because another tab has stored a different session.
  isOverwritten = false;
  // After another tab has stored its log, only a new input here replaces that.
  #yieldsToOtherTab = false;
  #name;
  #saved;
  #beforeRestart;
  #savedAt = 0;

  /**
   * @param {string} name That of the lesson or playground.
   * @param {{id: string, log: any}} [shared] A session from a link, which is kept separately.
   */
  constructor(name, shared) {
    const key = shared ? `${name}?${shared.id}` : name;
    this.#name = name;
    this.#saved = new SavedLog(key, Boolean(shared));
    this.#beforeRestart = new SavedLog(`${key}?before-restart`, Boolean(shared));
    const saved = this.#saved.read();
    // Whether this browser has run the session before.
    this.isKnown = saved !== null;
    this.log = saved ?? shared?.log ?? null;
  }

  get canUndoRestart() {
    return this.#beforeRestart.read() !== null;
  }

  /** Begins a new session, and keeps the current one for `undoRestart`. */
  restart() {
    if (this.log && this.log.inputs?.length !== 0) this.#beforeRestart.write(this.log);
    this.log = null;
    this.#saved.write(null);
  }

  undoRestart() {
    this.replace(this.#beforeRestart.read());
    if (!this.isUnsaved) this.#beforeRestart.write(null);
  }

  replace(log) {
    this.log = log;
    this.save();
  }

  /** Handles a `storage` event; returns true if this log has just been overwritten. */
  noticeOtherTab(event) {
    const theirs = this.#saved.inputsOf(event);
    if (!theirs) return false;
    const ours = this.log?.inputs ?? [];
    const wasOverwritten = this.isOverwritten;
    this.isOverwritten = JSON.stringify(theirs.slice(0, ours.length)) !== JSON.stringify(ours);
    this.#yieldsToOtherTab = true;
    return this.isOverwritten && !wasOverwritten;
  }

  add(input) {
    this.isOverwritten = this.#yieldsToOtherTab = false;
    this.log.inputs.push(input);
    this.log.end = { at: input.at, output: "0:0" };
    this.save();
  }

  setEnd(end) {
    this.log.end = end;
    if (performance.now() > this.#savedAt + SAVE_INTERVAL_MS) this.save();
  }

  save() {
    if (!this.log) return;
    // A cluster without inputs starts faster than it replays.
    const isEmpty = this.log.inputs?.length === 0;
    const isWritten = this.#saved.write(isEmpty ? null : this.log, this.#yieldsToOtherTab);
    this.isUnsaved = !isWritten && !isEmpty;
    this.#savedAt = performance.now();
  }

  /** Returns the link to this session, or throws an Error if it would be too long. */
  async link() {
    const link = new URL(await fragmentOf(this.log), location.href).href;
    if (link.length <= MAX_LINK_CHARS) return link;
    throw new Error(
      `The link would have ${link.length} characters, and the limit is ${MAX_LINK_CHARS}. ` +
        "Use “Save file” instead.",
    );
  }

  download() {
    const text = `${JSON.stringify(this.log, null, 1)}\n`;
    const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
    h("a", { href, download: `podwire-${this.#name.replaceAll("/", "-")}.json` }).click();
    setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
  }
}
