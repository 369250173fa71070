// What a protocol's state means: who disagrees, which timers run, and which way packets go.

/**
 * @typedef {import("./events.js").Event} Event
 * @typedef {import("./state.js").ProtocolState} State
 * @typedef {{state: string, tone: string, holders: string[]}} Opinion
 * @typedef {{hops: string[], arrives: boolean}} Path
 */

// An update stays in view for this long after the last node has learned it.
const UPDATE_SHOWN_S = 4;
// The states that describe a peer; the others are quoted.
const ADJECTIVES = ["suspect", "failed", "silent", "unreachable"];
const SEVERITY = ["bad", "warn", "neutral", "good"];

/** @param {State} state */
export const upNodes = (state) => state.nodes.filter((name) => state.isUp(name));

/**
 * Returns what the other running nodes believe of a node, the worst first.
 *
 * @param {State} state
 * @returns {Opinion[]}
 */
export function opinionsOf(state, name) {
  const opinions = new Map();
  for (const holder of upNodes(state)) {
    const { state: word, tone = "neutral" } = state.members.get(holder)?.beliefs.get(name) ?? {};
    if (holder === name || !word) continue;
    if (!opinions.has(word)) opinions.set(word, { state: word, tone, holders: [] });
    opinions.get(word).holders.push(holder);
  }
  return [...opinions.values()].sort((a, b) => SEVERITY.indexOf(a.tone) - SEVERITY.indexOf(b.tone));
}

/**
 * Returns for each session of these nodes the belief of one end: the worse one, if they differ.
 *
 * @param {State} state
 * @param {string[]} viewers
 */
export function sessionsOf(state, viewers) {
  /** @type {Map<string, Event>} */
  const sessions = new Map();
  const severityOf = (belief) => SEVERITY.indexOf(belief.tone ?? "neutral");
  for (const name of viewers)
    for (const belief of state.members.get(name)?.beliefs.values() ?? []) {
      const key = JSON.stringify([name, belief.peer].sort());
      const isWorse = !sessions.has(key) || severityOf(belief) < severityOf(sessions.get(key));
      if (isWorse && state.nodes.includes(belief.peer)) sessions.set(key, belief);
    }
  return [...sessions.values()];
}

/**
 * Returns the doubts that these nodes have from their own observation, and not from hearsay.
 * A peer that a detour reaches is not in doubt.
 *
 * @param {State} state
 * @param {string[]} viewers
 */
export const ownDoubts = (state, viewers) =>
  viewers
    .flatMap((name) => [...(state.members.get(name)?.beliefs.values() ?? [])])
    .filter(({ tone, source }) => tone === "warn" && !source)
    .filter(({ node, peer }) => (state.members.get(node)?.routes.get(peer)?.via ?? peer) === peer)
    .sort((one, other) => one.at - other.at);

/**
 * Whether a link fault drops everything that one node sends to another.
 *
 * @param {State} state
 */
export function isCut(state, from, to) {
  /** @param {import("./events.js").Link} link */
  const separates = ({ near, far }, one, other) =>
    near.includes(one) && (far ? far.includes(other) : !near.includes(other));
  return (state.links?.links ?? []).some(
    (link) =>
      link.cut && (separates(link, from, to) || (!link.one_way && separates(link, to, from))),
  );
}

/** @param {State} state */
const isSilenced = (state, from, to) =>
  state.members.get(from)?.status?.state === "down" || isCut(state, from, to);

/**
 * Returns for each node the timer that expires first. A routine timer, which each heartbeat
 * restarts, counts only after half of its time, or if no heartbeat can arrive.
 *
 * @param {State} state
 * @param {string[]} owners
 * @param {boolean} [byOwner] Whether a node gets its own timers, instead of those about it.
 * @returns {Map<string, Event & {since: number, until: number}>}
 */
export function runningTimers(state, owners, time, byOwner = false) {
  const first = new Map();
  for (const owner of owners)
    for (const timer of state.members.get(owner)?.timers.values() ?? []) {
      const { peer, routine, t, since = t, until = 0 } = timer;
      const isDue = !routine || time > (since + until) / 2 || isSilenced(state, peer, owner);
      const name = byOwner ? owner : peer;
      if (isDue && until < (first.get(name)?.until ?? Infinity))
        first.set(name, { ...timer, since });
    }
  return first;
}

/**
 * Follows each node's own route to `to`, until a node has none or the packet would loop.
 *
 * @param {State} state
 * @returns {Path}
 */
export function pathOf(state, from, to) {
  const hops = [from];
  for (let at = from; at !== to;) {
    const next = state.members.get(at)?.routes.get(to)?.via;
    if (!next) return { hops, arrives: false };
    const isLoop = hops.includes(next);
    hops.push(next);
    if (isLoop) return { hops, arrives: false };
    at = next;
  }
  return { hops, arrives: true };
}

/**
 * Returns the groups of nodes whose routes to the same targets lead into a cut link.
 *
 * @param {State} state
 * @returns {{senders: string[], targets: string[]}[]}
 */
export function lossesOf(state) {
  const groups = new Map();
  for (const from of state.links?.links?.length ? upNodes(state) : []) {
    const targets = state.nodes.filter((to) =>
      pathOf(state, from, to).hops.some((hop, at, hops) => at && isCut(state, hops[at - 1], hop)),
    );
    const key = JSON.stringify(targets);
    if (targets.length)
      groups.set(key, { senders: [...(groups.get(key)?.senders ?? []), from], targets });
  }
  return [...groups.values()];
}

/** @param {State} state */
const isStopped = (state, name) =>
  ["down", "hung", "silent"].includes(state.members.get(name)?.status?.state ?? "");

/**
 * Returns the paths from these nodes that lead through a relay; a path and its reverse are one.
 * Those from or to a stopped node are left out, because they deliver nothing.
 *
 * @param {State} state
 * @param {string[]} senders
 */
export function detoursOf(state, senders) {
  /** @type {Map<string, Path & {to: string, isMutual: boolean, at: number}>} */
  const found = new Map();
  for (const from of senders)
    for (const { peer: to, via = "", at } of state.members.get(from)?.routes.values() ?? []) {
      // A next hop that is not on the ring can be a router, and that is no detour.
      if (via === to || !state.members.has(via)) continue;
      if (isStopped(state, from) || isStopped(state, to)) continue;
      const path = pathOf(state, from, to);
      const reverse = path.arrives && found.get(JSON.stringify([from, ...path.hops.toReversed()]));
      if (reverse) reverse.isMutual = true;
      else found.set(JSON.stringify([to, ...path.hops]), { ...path, to, isMutual: false, at });
    }
  return [...found.values()];
}

/** Returns a detour in words, such as `a ↔ b ↔ c`. */
export const detourText = ({ hops, arrives, to, isMutual }) =>
  hops.join(isMutual ? " ↔ " : " → ") + (arrives ? "" : `, which has no known route to ${to}`);

/**
 * Returns how many know an update, of the nodes that were running when it started.
 *
 * @param {import("./state.js").Update} update
 */
export const reachOf = ({ knowers, audience }) => ({
  known: [...audience].filter((name) => knowers.has(name)).length,
  total: audience.size,
});

/**
 * Returns the newest update, while it spreads and shortly after.
 *
 * @param {State} state
 */
export function spreadingUpdate(state, time) {
  return [...state.updates.values()].findLast(({ lastAt }) => time - lastAt < UPDATE_SHOWN_S);
}

/** Returns a few names in words, or their number. */
export const someNames = (names, most = 3) =>
  names.length > most ? `${names.length} nodes` : new Intl.ListFormat("en-GB").format(names);

/** Returns what nodes believe as a predicate; `s` is the verb's ending. */
export const opinionText = (whom, state, s = "s") =>
  ADJECTIVES.includes(state)
    ? `consider${s} ${whom} ${state}`
    : `report${s} the state "${state}" for ${whom}`;

/** Returns the time until a timer expires, such as `3.2 s`. */
export function timeLeft(until, time) {
  const left = Math.max(0, until - time);
  return `${left.toFixed(left < 10 ? 1 : 0)} s`;
}
