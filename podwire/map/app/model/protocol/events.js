// The events of a pod network's daemons, and the lines of the stream that carries them.

/**
 * @typedef {{near: string[], far?: string[], cut?: boolean, one_way?: boolean, text: string}} Link
 * @typedef {{name: string, summary: string, messages: Record<string, string>}} Explanations
 * @typedef {Explanations & Traits} Protocol
 *
 * @typedef {object} Traits
 * @property {string[]} [routers]
 * @property {boolean} [sessionTimers] Whether pairs of nodes have sessions, which own the timers.
 * @property {boolean} [isPassive] Whether the daemons send no messages to each other.
 * @property {boolean} [hidesCauses]
 * @property {Partial<Terms>} [terms]
 *
 * @typedef {object} Terms A protocol's own words.
 * @property {string} unit What the caption counts, such as "session".
 * @property {string} healthy The normal state of a unit.
 * @property {string} subnets The title of the nodes' subnets.
 * @property {string} doubt The legend's text for a peer that does not respond.
 *
 * @typedef {object} Event Which properties it has depends on its kind.
 * @property {string} kind The stream's kinds, and the page's own: opened, ring, gap, resumed.
 * @property {number} t When it happened, in Unix seconds.
 * @property {number} at When it is shown; see schedule.js.
 * @property {string} node
 * @property {string} peer
 * @property {string} [text]
 * @property {string} [tone]
 * @property {boolean} [routine]
 * @property {string} [state]
 * @property {string} [label]
 * @property {string} [source]
 * @property {string} [update]
 * @property {string} [via]
 * @property {number} [since]
 * @property {number} [until] When a timer expires, or a message's round ends.
 * @property {string[]} [subnets] The first of a node's `count` subnets.
 * @property {number} [count]
 * @property {number} [local_as]
 * @property {number} [expires_in] The seconds from `t` until a node's lease expires.
 * @property {Link[]} [links]
 * @property {string[]} [others] The injected faults that the ring does not draw.
 * @property {string[]} [nodes]
 * @property {number} [omitted]
 * @property {string[][]} [tiers] The rows of `nodes`, if they include routers.
 * @property {number} [arrives] When a message's arrival is shown, if it was reported.
 * @property {boolean} [isTraced] Whether a message's arrival would have been reported.
 * @property {string} [prober] The node to whose round a message belongs; see rounds.js.
 * @property {string} [probed] The node whose silence started that round.
 * @property {boolean} [isAside] Whether the picture follows another round at the time.
 * @property {{count: number, since: number}} [burst] The route changes that an entry of the log
 *   stands for.
 *
 * @typedef {object} Line One line of the stream `podwire/map?protocol=`.
 * @property {number} now
 * @property {Protocol} [protocol] Only in a stream's first line.
 * @property {string[]} [nodes]
 * @property {number} [omitted]
 * @property {string[][]} [tiers]
 * @property {Event[]} [events]
 */

/** A message is shown in flight for this long. Its real latency is too short to see. */
export const FLIGHT_S = 0.1;
/** A message whose arrival is not reported within this time is lost. */
export const LOST_AFTER_S = 1;
/** The messages that follow a missed reply stay in the picture for this long. */
export const ROUND_S = 1.6;

/**
 * Returns an event of the page's own.
 *
 * @returns {Event}
 */
export const marker = (kind, t, more = {}) => ({
  kind,
  t,
  at: t,
  node: "",
  peer: "",
  routine: true,
  ...more,
});

/**
 * Whether an event is part of the narration, as opposed to background traffic.
 *
 * @param {Event} event
 */
export const isNotable = (event) => !event.routine && !event.isAside && Boolean(event.text);

/**
 * Whether an event starts something, as opposed to passing it on.
 *
 * @param {Event} event
 */
export const isHeadline = (event) =>
  isNotable(event) && !event.source && !["sent", "timer", "dropped"].includes(event.kind);

/**
 * Returns the time at which an event is completely visible.
 *
 * @param {Event} event
 */
export const shownAt = (event) => (event.kind === "sent" ? event.at + FLIGHT_S : event.at);

/**
 * Returns how many items of a list that is sorted by `at` are not later than `time`.
 *
 * @param {{at: number}[]} items
 */
export function countUntil(items, time) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].at <= time) low = middle + 1;
    else high = middle;
  }
  return low;
}
