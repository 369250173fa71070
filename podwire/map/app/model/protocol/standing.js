// The lasting state of a network in its own terms: subnets, AS numbers, leases and sessions.

import { counted } from "../text.js";
import { sessionsOf, upNodes } from "./summary.js";

/**
 * @typedef {import("./events.js").Protocol} Protocol
 * @typedef {import("./state.js").ProtocolState} State
 */

/**
 * @param {Protocol | null} protocol
 * @returns {import("./events.js").Terms}
 */
export const termsOf = (protocol) => ({
  unit: "node",
  healthy: "known",
  subnets: "Subnets",
  doubt: "suspects directly",
  ...protocol?.terms,
});

/**
 * Whether the picture's lines are sessions, and not routes.
 *
 * @param {Protocol | null} protocol
 */
export const drawsSessions = (protocol) => protocol?.name === "BGP";

/** Returns the remaining time of a lease, such as `23 h 59 min left`. */
function leaseText(seconds) {
  if (seconds <= 0) return "lease expired";
  if (seconds < 120) return `${Math.ceil(seconds)} s left`;
  const minutes = Math.floor(seconds / 60);
  const hours = minutes < 60 ? "" : `${Math.floor(minutes / 60)} h `;
  return `${hours}${minutes % 60} min left`;
}

/**
 * Returns a node's AS number, subnets and lease, one line each. The lease of a stopped node runs
 * on, as it does in etcd.
 *
 * @param {State} state
 * @returns {string[]}
 */
export function subnetLines(state, name, time, maxSubnets = Infinity) {
  const event = state.members.get(name)?.subnets;
  if (!event) return [];
  const { t, subnets = [], count = 0, local_as, expires_in } = event;
  const lines = subnets.slice(0, maxSubnets);
  if (count > lines.length) lines.push(`and ${count - lines.length} more`);
  if (local_as) lines.unshift(`AS ${local_as}`);
  if (expires_in) lines.push(leaseText(t + expires_in - time));
  return lines;
}

/**
 * Counts a running node's peers by their states, such as `2 Established` and `1 Active`.
 *
 * @param {State} state
 * @param {Protocol} protocol
 */
export function peerLines(state, name, protocol) {
  if (!state.isUp(name)) return ["unknown"];
  const beliefs = [...(state.members.get(name)?.beliefs.values() ?? [])];
  // Without messages, a peer has no state. It is either known or not.
  if (protocol.isPassive) return [counted(beliefs.length, termsOf(protocol).unit)];
  const counts = new Map();
  for (const { state: word } of beliefs) counts.set(word, (counts.get(word) ?? 0) + 1);
  return counts.size ? [...counts].map(([word, count]) => `${count} ${word}`) : ["none"];
}

/**
 * Counts what the observer, or else any node, considers healthy: `3 sessions are Established.`
 *
 * @param {State} state
 * @param {Protocol | null} protocol
 */
export function healthyText(state, observer, protocol) {
  const viewers = observer ? [observer] : upNodes(state);
  const isGood = ({ tone = "" }) => tone === "good";
  const beliefs = viewers.flatMap((name) => [...(state.members.get(name)?.beliefs.values() ?? [])]);
  const owners = viewers.filter((name) => state.members.get(name)?.subnets?.count);
  const count = protocol?.sessionTimers
    ? sessionsOf(state, viewers).filter(isGood).length
    : new Set([...owners, ...beliefs.filter(isGood).map(({ peer }) => peer)]).size;
  const { unit, healthy } = termsOf(protocol);
  const scope = state.ring?.omitted ? " among the nodes shown" : "";
  return `${counted(count, unit)} ${count === 1 ? "is" : "are"} ${healthy}${scope}.`;
}
