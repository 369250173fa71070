// Nodes: their condition, and the addresses of their pods.

import { identity, labelsOf } from "./labels.js";

// Podwire's kubelets write these: where a node really listens, and what its pod network assigned.
const UNDERLAY = "podwire.dev/underlay";
const SUBNETS = "podwire.dev/pod-subnets";

/** The row of a node; `pods` are all pods of the cluster. */
export function nodeRow(node, podCounts) {
  const { metadata, spec = {}, status = {} } = node;
  const reported = (metadata.annotations?.[SUBNETS] ?? "").split(",").filter(Boolean);
  const assigned = spec.podCIDRs ?? (spec.podCIDR ? [spec.podCIDR] : []);
  const addresses = (status.addresses ?? [])
    .filter(({ type }) => type === "InternalIP")
    .map(({ address }) => address);
  return {
    ...identity(node),
    status: nodeStatus(node),
    address: addresses[0] ?? "",
    addresses,
    subnets: reported.length ? reported : assigned,
    host: metadata.annotations?.[UNDERLAY] ?? "",
    pods: podCounts.get(metadata.name) ?? 0,
    version: status.nodeInfo?.kubeletVersion ?? "",
    labels: labelsOf(metadata.labels),
  };
}

/** How many pods each node has; those that ended count no more. */
export function countPods(pods) {
  const counts = new Map();
  for (const { spec, status } of pods) {
    if (!spec.nodeName || ["Succeeded", "Failed"].includes(status?.phase)) continue;
    counts.set(spec.nodeName, (counts.get(spec.nodeName) ?? 0) + 1);
  }
  return counts;
}

/**
 * `{level, text, why}` of a node.
 *
 * @param {{spec?: {unschedulable?: boolean}, status?: {conditions?: any[]}}} node
 */
export function nodeStatus({ spec = {}, status = {} }) {
  const conditions = status.conditions ?? [];
  const ready = conditions.find(({ type }) => type === "Ready");
  const cordoned = spec.unschedulable ? ", cordoned" : "";
  if (ready?.status !== "True") {
    return {
      level: "bad",
      text: `${ready?.status === "False" ? "Not ready" : "Unknown"}${cordoned}`,
      why: ready?.message ?? "",
    };
  }
  const pressure = conditions.find(
    ({ type, status: value }) => type !== "Ready" && value !== "False",
  );
  if (pressure)
    return { level: "busy", text: pressure.type + cordoned, why: pressure.message ?? "" };
  return { level: cordoned ? "busy" : "good", text: `Ready${cordoned}`, why: "" };
}
