// Withholds the causes in a protocol's events, by the rule of map/core/symptoms.py: what the nodes
// send and believe stays, and what is really wrong goes.

/**
 * @typedef {import("./events.js").Event} Event
 * @typedef {import("./events.js").Line} Line
 */

/**
 * Returns an event without its cause, or nothing if the event is one.
 *
 * @param {Event} event
 * @returns {Event[]}
 */
function symptomOf(event) {
  const { kind, node, state, text = "" } = event;
  if (kind === "links") return [];
  if (kind === "status" && (state === "down" || state === "hung"))
    return [{ ...event, state: "silent", text: `${node} reports no events` }];
  // An AS number is a setting, and a wrong one would stand out.
  if (kind === "subnets") return [{ ...event, local_as: undefined }];
  // The error of a session names the setting that its peer rejects.
  return [kind === "belief" ? { ...event, text: text.split("; last error: ")[0] } : event];
}

/**
 * @param {Line} line
 * @returns {Line}
 */
export const withoutCauses = (line) => ({
  ...line,
  events: line.events?.flatMap(symptomOf),
  ...(line.protocol && { protocol: { ...line.protocol, hidesCauses: true } }),
});
