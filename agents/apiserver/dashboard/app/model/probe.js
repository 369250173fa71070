// A probe's request, and the report that the server returns for it.

import { DEFAULT_NAMESPACE } from "./route.js";

/**
 * @typedef {{title: string, fields: {label: string, value: string, changed: boolean}[]}} Header
 * @typedef {{title: string, inner: Header, outer: Header | null}} Packet
 * @typedef {object} Stage
 * @property {string} kind
 * @property {string} place
 * @property {string} summary
 * @property {boolean} dropped
 * @property {[string, string][]} facts The rule and the route, with their labels.
 * @property {Packet[]} packets Before and after the stage, or one if nothing changes.
 * @property {string[]} steps
 * @typedef {{heading: string, delivered: boolean, stages: Stage[], ending: [string, string][]}} Report
 */

const quoted = (word) =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`;

/** Returns the command that sends the same probe. */
export function commandOf({ source, target, udp, namespace }) {
  const options = [udp ? ["--udp"] : [], namespace === DEFAULT_NAMESPACE ? [] : ["-n", namespace]];
  return ["podwire", "trace", source, target, ...options.flat()].map(quoted).join(" ");
}

/** Returns the namespace of the first key that has one, otherwise the one that the page shows. */
export function namespaceOf(keys, shown = "") {
  const parts = keys.map((key) => key?.split("/") ?? []).find(({ length }) => length === 3);
  return parts?.[1] ?? (/^[a-z0-9-]+$/.test(shown) ? shown : DEFAULT_NAMESPACE);
}
