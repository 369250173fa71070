// Decides when each event is shown.
//
// A request and its reply cross the network within a millisecond, so even a slow replay would show
// them together. Each message therefore takes FLIGHT_S, and what it causes waits for its arrival.

import { FLIGHT_S, LOST_AFTER_S } from "./events.js";
import { Rounds } from "./rounds.js";

/** @typedef {import("./events.js").Event} Event */

// Nodes report in batches, so events wait this long for earlier ones of other nodes.
const REORDER_S = 0.3;
// What a node does this soon after receiving a message counts as its reaction.
const REACTION_S = 0.03;
/** No event is shown later than this after it happened, however long its chain of causes is. */
export const MAX_DELAY_S = 0.8;
// A hung node reports what it received when it resumes; older messages stay lost.
const MATCH_S = 5 * LOST_AFTER_S;

export class Schedule {
  /** @type {Event[]} Received from the server within the last REORDER_S. */
  #pending = [];
  /** @type {Event[]} The `sent` and `received` of the last MATCH_S that lack their counterpart. */
  #unmatched = [];
  /** @type {Map<string, {t: number, at: number, message?: Event}>} The last arrival at each node. */
  #arrivals = new Map();
  /** @type {Map<string, number>} When each node's last change of state is shown. */
  #changes = new Map();
  /** @type {Set<string>} The nodes whose silence means that they received nothing. */
  #reporting = new Set();
  #rounds = new Rounds();

  /** @param {Event[]} events */
  add(events) {
    this.#pending = this.#pending.concat(events).sort((one, other) => one.t - other.t);
  }

  /** Returns the events that are ready at `now`. An arrival becomes a property of its message. */
  take(now) {
    const count = this.#pending.findLastIndex(({ t }) => t <= now - REORDER_S) + 1;
    const ready = this.#pending.splice(0, count);
    for (const event of ready) this.#place(event);
    this.#unmatched = this.#unmatched.filter(({ t }) => t > now - MATCH_S);
    return ready.filter(({ kind }) => kind !== "received");
  }

  /** @param {Event} event */
  #place(event) {
    const { kind, node, t } = event;
    if (kind === "received") return this.#match(event);
    const last = this.#arrivals.get(node);
    const arrival = last && t - last.t < REACTION_S ? last : undefined;
    const earliest = Math.max(t, arrival?.at ?? t, this.#changes.get(node) ?? t);
    event.at = Math.min(earliest, t + MAX_DELAY_S);
    if (kind === "note") this.#rounds.addNote(event, this.#unmatched);
    if (kind === "sent") {
      this.#rounds.addMessage(event, arrival?.message);
      // Only the first message after an arrival is certainly its reply.
      delete arrival?.message;
      event.isTraced = this.#reporting.has(event.peer);
      return this.#match(event);
    }
    if (node) this.#changes.set(node, event.at);
    if (kind === "status" && event.state === "waiting") {
      // Its reports of arrivals are late too.
      this.#reporting.delete(node);
      this.#doubt(t, ({ peer }) => peer === node);
    } else if (kind === "status") this.#reporting.add(node);
    if (kind === "dropped") this.#doubt(t, ({ peer }) => peer === node);
    if (kind === "gap" || kind === "opened") this.#doubt(t, () => true);
    if (kind === "opened") this.#reporting.clear();
    if (kind === "ring")
      this.#reporting = new Set(event.nodes?.filter((name) => this.#reporting.has(name)));
  }

  /** Stops calling recent messages lost, because the reports of their arrival may be missing. */
  #doubt(time, isAffected) {
    for (const each of this.#unmatched)
      if (each.t > time - LOST_AFTER_S && isAffected(each)) each.isTraced = false;
  }

  /** @param {Event} event */
  #match(event) {
    const index = this.#unmatched.findLastIndex(
      ({ kind, node, peer, label, t }) =>
        kind !== event.kind &&
        node === event.peer &&
        peer === event.node &&
        label === event.label &&
        // An arrival precedes its message only if the clocks differ slightly.
        (kind === "sent" || event.t - t < REACTION_S),
    );
    if (index < 0) return void this.#unmatched.push(event);
    const [other] = this.#unmatched.splice(index, 1);
    const [sent, received] = event.kind === "sent" ? [event, other] : [other, event];
    sent.arrives = Math.max(sent.at + FLIGHT_S, received.t);
    this.#arrivals.set(received.node, { t: received.t, at: sent.arrives, message: sent });
  }
}
