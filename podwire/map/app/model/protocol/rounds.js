// Groups messages into rounds, and chooses the round that the picture follows.
//
// A round starts when a node remarks on a peer's silence. It includes the message that got no
// reply, the node's requests to its helpers, and the messages that those cause. Many nodes probe a
// dead one concurrently, and only one round at a time can be read.

import { ROUND_S } from "./events.js";

/**
 * @typedef {import("./events.js").Event} Event
 * @typedef {{note: Event, helpers: Set<string>}} Round
 */

// A node sends its requests this soon after its remark.
const REQUESTS_S = 0.1;

export class Rounds {
  /** @type {Round[]} Those of the last ROUND_S. */
  #active = [];
  /** @type {WeakMap<Event, Round>} */
  #byMessage = new WeakMap();

  /**
   * Starts a round if the note is about a peer.
   *
   * @param {Event} note
   * @param {Event[]} unmatched The recent messages whose arrival has not been reported.
   */
  addNote(note, unmatched) {
    if (!note.peer || note.update) return;
    const isRecent = ({ t }) => note.t - t < ROUND_S;
    this.#active = this.#active.filter((round) => isRecent(round.note));
    // The rounds that keep a detour alive would hide it.
    note.isAside = note.routine || this.#active.some((round) => !round.note.isAside);
    const round = { note, helpers: new Set() };
    this.#active.push(round);
    const probe = unmatched
      .filter((each) => each.kind === "sent" && isRecent(each) && !each.tone && !each.prober)
      .findLast(
        ({ node, peer, t }) => node === note.node && peer === note.peer && note.t - t > REQUESTS_S,
      );
    if (probe) this.#join(probe, round);
  }

  /**
   * Adds a message to its round, if it has one.
   *
   * @param {Event} message
   * @param {Event | undefined} cause The message that its sender has just received.
   */
  addMessage(message, cause) {
    const { node, peer, t, tone } = message;
    const inherited = cause && this.#byMessage.get(cause);
    if (inherited && node !== inherited.note.node) {
      const { note, helpers } = inherited;
      if ([note.node, note.peer, ...helpers].includes(peer)) return this.#join(message, inherited);
    }
    if (!tone) return;
    const own = this.#active.findLast(({ note }) => note.node === node && t - note.t < REQUESTS_S);
    // A helper gives up when its timer expires, and not in reaction to a message.
    const helped = this.#active.findLast(
      ({ note, helpers }) => note.node === peer && helpers.has(node),
    );
    const round = helped && t - helped.note.t < ROUND_S ? helped : own;
    if (round === own) own?.helpers.add(peer);
    if (round) this.#join(message, round);
  }

  /**
   * @param {Event} message
   * @param {Round} round
   */
  #join(message, round) {
    const { node, peer, at, isAside } = round.note;
    Object.assign(message, { prober: node, probed: peer, isAside, until: at + ROUND_S });
    this.#byMessage.set(message, round);
  }
}
