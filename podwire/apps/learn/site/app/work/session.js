// The session that a tab works on, and the rules that keep its work.
//
// Whatever would replace work begins another session instead: Restart, an input in a link or a
// file, and an input in a session that another tab has changed meanwhile.

import { VERSION } from "./store.js";

/** @typedef {import("./store.js").Entry} Entry */
/** @typedef {import("./store.js").Store} Store */

// Each input is saved immediately, but the time after the last one only this often.
const SAVE_INTERVAL_MS = 5000;

/** As `can_undo` in podwire.apps.browser.core.input_log. */
export const isCommand = ({ type, text }) =>
  type === "action" || type === "skip" || (type === "command" && /\S/.test(text ?? ""));

/** @param {Entry} entry */
export const inputsOf = (entry) => entry.log?.inputs ?? [];

/** Whether a session is more than a look at a link or a file. */
const isWorkedOn = (entry) =>
  entry.given === 0 || inputsOf(entry).slice(entry.given).some(isCommand);

/** @type {(store: Store, task: string, fields?: Partial<Entry>) => Entry} */
export function newEntry(store, task, fields = {}) {
  const empty = { log: null, changedAt: 0, isShared: false, given: 0 };
  return { version: VERSION, id: store.host.newId(), task, ...empty, ...fields };
}

export class Session {
  #store;
  #entry;
  /** @type {number | null} When this tab last wrote the session; null if it has only read it. */
  #savedAt = null;
  // Whether the cluster has had a new input since its replay, and whether the replay was solved.
  #hasNewInput = false;
  #wasSolvedInReplay = false;

  /**
   * @param {Store} store
   * @param {Entry} entry
   */
  constructor(store, entry) {
    [this.#store, this.#entry] = [store, entry];
  }

  /**
   * Returns the session with this ID, or else the task's last one. One that was continued from a
   * link or a file never takes the place of the visitor's own.
   *
   * @param {Store} store
   */
  static resume(store, task, id) {
    const entries = store.all().filter((each) => each.task === task);
    const isOwnWork = (each) =>
      !each.isShared && (inputsOf(each).length > 0 || each.previous || each.lines?.[0]);
    const entry =
      entries.find((each) => each.id === id) ??
      entries.find(isOwnWork) ??
      entries.find(isWorkedOn);
    return new Session(store, entry ?? newEntry(store, task));
  }

  /** Returns the session of a link or a file, which is stored only when the visitor changes it. */
  static shared(store, task, log) {
    const fields = { log: structuredClone(log), isShared: true, given: log.inputs.length };
    return new Session(store, newEntry(store, task, fields));
  }

  get id() {
    return this.#entry.id;
  }

  get task() {
    return this.#entry.task;
  }

  get isShared() {
    return this.#entry.isShared;
  }

  /** The log that the cluster replays or continues; null for a new session. */
  get log() {
    return this.#entry.log;
  }

  /** Whether it has never been stored: it is empty, or exactly what its link or file contains. */
  get isUntouched() {
    return this.#entry.changedAt === 0;
  }

  get isDeleted() {
    return !this.isUntouched && this.#store.get(this.id) === null;
  }

  get lines() {
    return this.#entry.lines ?? {};
  }

  get isUnsaved() {
    return this.#store.isUnsaved(this.id);
  }

  /** Whether the task has later work than this, in a session that came from a link or a file. */
  get hasLaterShared() {
    const last = this.#store.all().find((each) => each.task === this.task && isWorkedOn(each));
    return !this.isShared && Boolean(last?.isShared);
  }

  get canUndoRestart() {
    return this.#store.get(this.#entry.previous) !== null;
  }

  /** Turns to a new session. Undo returns to the last one that had commands. */
  restart() {
    const { task, isShared } = this.#entry;
    const inputs = inputsOf(this.#entry);
    const isWorthReturning = inputs.some(isCommand) || (inputs.length > 0 && !this.canUndoRestart);
    if (isWorthReturning && !this.#isCurrent()) this.#change();
    const previous = isWorthReturning ? this.id : this.#entry.previous;
    this.#turnTo(newEntry(this.#store, task, { isShared, previous }));
  }

  undoRestart() {
    const previous = this.#store.get(this.#entry.previous);
    if (previous) this.#turnTo(previous);
  }

  /** Takes the log of a cluster that has become ready; after Undo, it has fewer inputs. */
  replayed(log) {
    const isShorter = log.inputs.length < inputsOf(this.#entry).length;
    this.#entry.log = log;
    this.#entry.given = Math.min(this.#entry.given, log.inputs.length);
    this.#hasNewInput = this.#wasSolvedInReplay = false;
    if (isShorter) this.#change();
  }

  add(input) {
    this.log.inputs.push(input);
    this.log.end = { at: input.at, output: "0:0" };
    // The cluster itself ends a capture that a replay has left running.
    if (input.type === "end-of-capture" && !this.#hasNewInput) return;
    if (input.type === "save" || input.type === "cancel") delete this.#entry.draft;
    this.#hasNewInput = true;
    this.#change();
  }

  setEnd(end) {
    this.log.end = end;
    // The storage has no lock, so a tab that only watches must not keep writing to it.
    if (this.#savedAt === null) return;
    if (this.#store.host.now() > this.#savedAt + SAVE_INTERVAL_MS) this.saveEnd();
  }

  /** Stores the time that has passed since the last input. */
  saveEnd() {
    if (!this.#isCurrent()) return;
    if (this.#savedAt !== null) this.#savedAt = this.#store.host.now();
    if (!this.#store.save(this.#entry) && this.isUnsaved) this.#store.hold(this.#entry);
  }

  keepLines(lines) {
    if (JSON.stringify(lines) === JSON.stringify(this.lines)) return;
    this.#entry.lines = lines;
    this.#change();
  }

  /** Returns the text with which the editor opens a file. */
  draftOf({ name, text }) {
    const { draft } = this.#entry;
    return draft && draft.name === name && draft.original === text ? draft.text : text;
  }

  keepDraft({ name, text: original }, text) {
    this.#entry.draft = { name, original, text };
    this.#change();
  }

  /** Takes a check that has passed, which counts only if the visitor has worked for it. */
  solved() {
    this.#wasSolvedInReplay ||= !this.#hasNewInput;
    const isEarned = !this.#wasSolvedInReplay && isWorkedOn(this.#entry);
    if (isEarned || !this.isShared) this.#store.markSolved(this.task);
  }

  /** Whether the store has this session as this tab last knew it. */
  #isCurrent() {
    return this.#store.get(this.id)?.changedAt === this.#entry.changedAt;
  }

  #turnTo(entry) {
    if (inputsOf(this.#entry).length === 0 && this.#isCurrent()) this.#store.remove(this.id);
    // Only the first terminal exists in every session.
    if (this.lines[0]) entry.lines = { ...entry.lines, 0: this.lines[0] };
    this.#entry = entry;
    this.#change();
  }

  /** Stores the session as the last one, and overwrites nothing that another tab has done. */
  #change() {
    const [store, entry] = [this.#store, this.#entry];
    if (store.get(entry.id) && !this.#isCurrent()) entry.id = store.host.newId();
    const now = store.host.now();
    this.#savedAt = now;
    // The clock can stand still or go back.
    entry.changedAt = Math.max(now, entry.changedAt + 1, store.lastChange + 1);
    if (store.save(entry)) return;
    // Other tabs see only the stored state, and may continue it under its ID.
    if (store.get(entry.id) && !this.isUnsaved) entry.id = store.host.newId();
    store.hold(entry);
  }
}
