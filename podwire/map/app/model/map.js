// The map's frames, the view that a URL names, and the decisions of the Network page.

/**
 * @typedef {{label: string, command: string, request: object}} Action
 * @typedef {{role: "command" | "advice" | "diff", text: string}} RemedyPart
 * @typedef {{kind: string, cause: string, remedy_parts: RemedyPart[], effects: string[],
 *   key: string}} Finding
 * @typedef {{key: string, label: string}} Endpoint
 * @typedef {{title: string, columns: string[], rows: string[][]}} DetailTable
 * @typedef {{name: string, label: string, query: string}} CapturePoint
 *
 * @typedef {object} Flow
 * @property {string} client
 * @property {string} server
 * @property {string} service
 * @property {string} protocol
 * @property {number} port
 * @property {number} packets_per_s
 * @property {number} bytes_per_s
 * @property {number} drops_per_s
 * @property {boolean} [is_unanswered] Requests get no reply, although no node reports a drop.
 * @property {boolean} [is_refused] The server resets the connection attempts.
 * @property {number} [version] The IP version.
 *
 * @typedef {object} Frame One line of the stream `podwire/map`.
 * @property {string} heading
 * @property {string} summary
 * @property {number} now The server's Unix time.
 * @property {string} [stale] Why part of the frame is out of date.
 * @property {import("../view/patch.js").Tree} scene
 * @property {{sample: import("../view/patch.js").Tree, text: string}[]} [legend]
 * @property {Finding[]} findings
 * @property {Finding[]} [notes] Why calls of pods keep failing.
 * @property {Finding[]} [stuck_pods] The notes on stuck pods that no finding covers.
 * @property {string} [full_check] In a large cluster, the command that checks what the map omits.
 * @property {number} [hidden_findings] Only in a frame without causes, which lists no findings.
 * @property {{at: number, text: string, key: string, level: string}[]} events
 * @property {{text: string, key: string, expires_at: number}[]} timers
 * @property {Flow[]} flows
 * @property {{sources: Endpoint[], targets: Endpoint[]}} endpoints
 * @property {{key: string, title: string, tables: DetailTable[], actions: Action[],
 *   capture_points?: CapturePoint[]} | null} details
 * @property {{text: string, count?: string, action: Action}[]} faults
 * @property {boolean} can_act
 * @property {string} cluster
 * @property {number[]} versions The IP versions of pods and Services.
 * @property {string} [protocol] The name of the pod network's protocol, if it has a view.
 * @property {boolean} [is_passive] Whether that protocol has no messages between nodes.
 */

/** The layers, in the order of their keys 1 to 4. */
export const LAYERS = [
  { name: "wire", title: "Wire" },
  { name: "tunnels", title: "Tunnels" },
  { name: "control", title: "Control plane" },
  { name: "traffic", title: "Traffic" },
];

const NAMES = LAYERS.map(({ name }) => name);
// A URL omits empty values, so an empty list needs a name.
const NO_LAYERS = "none";

/** Returns the names of the layers that a URL's query shows. */
export function layersOf(query) {
  return NAMES.filter((name) => !query.layers || query.layers.split(",").includes(name));
}

/** Returns the query's `layers` after one of them is toggled. */
export function toggledLayers(query, toggled) {
  const shown = layersOf(query);
  return NAMES.filter((name) => shown.includes(name) !== (name === toggled)).join() || NO_LAYERS;
}

// The picture is laid out again only when its area changes by this many pixels.
const SIZE_STEP = 4;

/** Returns the stream's parameter `size` for an area, such as `672x520`; "" for a hidden area. */
export const sizeOf = (width, height) =>
  width && height ? [width, height].map((each) => each - (each % SIZE_STEP)).join("x") : "";

/**
 * Returns the query of the stream for a URL's query.
 *
 * @param {string} namespace "" for all.
 * @param {Record<string, string>} [ofPage] The parameters that the URL does not decide.
 */
export function streamQuery(query, namespace, ofPage = {}) {
  const found = new URLSearchParams({ layers: layersOf(query).join(), namespace });
  for (const [name, value] of Object.entries(ofPage)) if (value) found.set(name, value);
  for (const name of ["selected", "opened", "probe", "step"])
    if (query[name]) found.set(name, query[name]);
  return found.toString();
}

/**
 * Returns the query of the protocol's stream that brings the selected node onto the ring of a large
 * cluster, or "" if the ring can stay as it is.
 *
 * @param {Record<string, string>} query
 * @param {Frame} frame
 * @param {{nodes?: string[], omitted?: number} | null} ring
 */
export function protocolQuery({ selected = "" }, { endpoints }, ring) {
  const isNode = isMachine(selected) && endpoints.sources.some(({ key }) => key === selected);
  const isMissing = isNode && ring?.omitted && !ring.nodes?.includes(nameOf(selected));
  return isMissing ? String(new URLSearchParams({ protocol: nameOf(selected) })) : "";
}

/** @param {Frame} frame */
export const hidesCauses = (frame) => frame.hidden_findings !== undefined;

/** @param {Frame} frame */
export const findingCount = (frame) => frame.findings.length + (frame.hidden_findings ?? 0);

/** Returns the name in a key: `web` for `service/default/web`. */
export const nameOf = (key) => key.slice(key.lastIndexOf("/") + 1);

/** Returns the name for a key in a list of flows, such as `web` or `Gateway edge`. */
export function titleOf(key) {
  if (key.startsWith("ingress/")) return "Ingress controller";
  return key.startsWith("gateway/") ? `Gateway ${nameOf(key)}` : nameOf(key);
}

/** Whether a key is a machine's. */
export const isMachine = (key) => key.startsWith("machine/");

/** Returns the key of the link between two machines, or "" for other keys. */
export const linkKey = (one, other) =>
  one !== other && [one, other].every(isMachine)
    ? ["link", ...[one, other].map(nameOf).sort()].join("/")
    : "";

/** Returns a rate with at most three digits and a metric prefix, such as `1.2 k`. */
export function rate(value) {
  const power = Math.min(3, Math.max(0, Math.floor(Math.log10(value / 0.9995) / 3)));
  const scaled = value / 1000 ** power;
  return `${+scaled.toFixed(scaled < 10 ? 1 : 0)} ${["", "k", "M", "G"][power]}`;
}

/** Returns the time that is left, such as `42 s` or `3:50`. */
export function countdown(seconds) {
  const whole = Math.max(0, Math.ceil(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole >= 3600) return `${Math.round(whole / 3600)} h`;
  return `${Math.floor(whole / 60)}:${String(whole % 60).padStart(2, "0")}`;
}

/**
 * Returns what a screen reader says when the findings change, or "".
 *
 * Causes contain running times and counters, so a finding is identified by its kind and subject.
 *
 * @param {Finding[]} before
 * @param {Finding[]} after
 */
export function announcement(before, after) {
  const missingFrom = (others) => (one) =>
    !others.some(({ kind, key }) => kind === one.kind && key === one.key);
  return [
    ...after.filter(missingFrom(before)).map(({ cause }) => `New finding: ${cause}`),
    ...before.filter(missingFrom(after)).map(({ cause }) => `Resolved: ${cause}`),
  ].join(" ");
}

/**
 * Returns the index of the point that an arrow key leads to, or -1.
 *
 * @param {number[]} from
 * @param {number[][]} points
 * @param {number[]} direction
 */
export function nearest([x, y], points, [right, down]) {
  const costs = points.map(([toX, toY]) => {
    const ahead = (toX - x) * right + (toY - y) * down;
    const aside = Math.abs((toX - x) * down + (toY - y) * right);
    return ahead > 1 ? ahead + 3 * aside : Infinity;
  });
  const least = Math.min(...costs);
  return least === Infinity ? -1 : costs.indexOf(least);
}
