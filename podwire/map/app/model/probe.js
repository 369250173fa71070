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
 *
 * @typedef {{text: string, key?: string}} End It has a key if it was chosen on the map.
 * @typedef {object} ProbeWork The form's values, and the result of the last probe.
 * @property {End} source
 * @property {End} target
 * @property {boolean} udp
 * @property {number} version The IP version, or 0 for the preferred one.
 * @property {string} sent The JSON of the last request.
 * @property {{id: string, command: string, report: Report} | null} last
 */

const quoted = (word) =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`;

/** Returns the command that sends the same probe. */
export function commandOf({ source, target, udp, namespace, version }, cluster) {
  const options = [
    udp ? ["--udp"] : [],
    version ? [`-${version}`] : [],
    namespace === DEFAULT_NAMESPACE ? [] : ["-n", namespace],
  ];
  const words = ["podwire", "trace", "--name", cluster, source, target, ...options.flat()];
  return words.map(quoted).join(" ");
}

/** Returns the name and the namespace in the key of a pod or a Service, otherwise null. */
function objectOf(key = "") {
  const [, namespace, name] = key.split("/");
  return name ? { namespace, name } : null;
}

/**
 * Returns the arguments of `podwire trace` for two ends, which have a key if they are on the map.
 *
 * @param {{text: string, key?: string}} source
 * @param {{text: string, key?: string}} target
 * @param {string} [shown] The namespace that the page shows.
 */
export function argumentsOf(source, target, shown = "") {
  const [from, to] = [objectOf(source.key), objectOf(target.key)];
  const namespace = (from ?? to)?.namespace ?? (/^[\w-]+$/.test(shown) ? shown : DEFAULT_NAMESPACE);
  const host = to && (to.namespace === namespace ? to.name : `${to.name}.${to.namespace}`);
  return {
    source: from?.name ?? source.text,
    target: host ? target.text.replace(/^[^:]*/, host) : target.text,
    namespace,
  };
}
