// Collects the words of one picture: its labels, within their limits, and a summary of the rest.

import { MAX_LABELS } from "../../model/protocol/focus.js";
import { LABEL_SIZE } from "../../model/protocol/labels.js";
import { tree } from "../patch.js";
import { pill } from "./shapes.js";

/** @typedef {import("../../model/protocol/focus.js").LabelKind} LabelKind */

export class Annotations {
  /** @type {(import("../patch.js").Tree | null)[]} The labels, which are drawn above all lines. */
  pills = [];
  /** @type {import("../patch.js").Tree[]} What has no label, in a few words each. */
  summary = [];
  #remaining = { ...MAX_LABELS };

  /**
   * Returns how many more labels of a kind the picture may have.
   *
   * @param {LabelKind} kind
   */
  remaining(kind) {
    return this.#remaining[kind];
  }

  /**
   * Adds a label, unless its kind has reached the limit; returns whether it was added.
   *
   * @param {LabelKind} kind
   * @param {string} classes
   * @param {() => import("../../model/protocol/labels.js").Box | null} place
   */
  label(kind, classes, place) {
    const box = this.#remaining[kind] > 0 && place();
    if (!box) return false;
    this.#remaining[kind]--;
    this.pills.push(pill(box, LABEL_SIZE, classes));
    return true;
  }

  summarize(tone, text) {
    this.summary.push(tree("li", { class: tone }, text));
  }
}
