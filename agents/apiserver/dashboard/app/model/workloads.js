// Workloads: how many pods they want and have, and what hinders them.

import { controllerOf, identity, labelsOf, selectorText } from "./labels.js";
import { madeBy, podStatus } from "./pods.js";

// What `kubectl scale` scales.
const SCALED = new Set(["Deployment", "StatefulSet", "ReplicaSet", "ReplicationController"]);

/** The row of a workload; `trouble` is its own or that of one of its pods. */
export function workloadRow(kind, object, troubles = new Map()) {
  const { spec = {}, status = {} } = object;
  const template = spec.template ?? spec.jobTemplate?.spec?.template;
  return {
    ...identity(object),
    kind: kind.kind,
    plural: kind.plural,
    isScaled: SCALED.has(kind.kind),
    pods: podsOf(kind.kind, spec, status),
    trouble:
      troubleOf(object) || (troubles.get(ownerKey({ ...object.metadata, kind: kind.kind })) ?? ""),
    images: (template?.spec?.containers ?? []).map(({ image }) => image),
    labels: labelsOf(object.metadata.labels),
  };
}

function podsOf(kind, spec, status) {
  if (kind === "DaemonSet") {
    return { ready: status.numberReady ?? 0, wanted: status.desiredNumberScheduled ?? 0 };
  }
  if (kind === "Job")
    return { ready: status.succeeded ?? 0, wanted: spec.completions ?? 1, word: "done" };
  if (kind === "CronJob")
    return { ready: status.active?.length ?? 0, wanted: null, word: "running" };
  return { ready: status.readyReplicas ?? 0, wanted: spec.replicas ?? 1 };
}

/**
 * What a workload says of its own difficulties, or "".
 *
 * @param {{status?: {conditions?: any[]}}} workload
 */
function troubleOf({ status = {} }) {
  const found = (status.conditions ?? []).find(
    ({ type, status: value }) =>
      (value === "True" && ["ReplicaFailure", "Failed"].includes(type)) ||
      (value === "False" && type === "Progressing"),
  );
  return found?.message ?? "";
}

const ownerKey = ({ kind, namespace, name }) => [kind, namespace, name].join("/");

/** What hinders the pods of each workload: the first reason found. */
export function troublesOf(pods) {
  const found = new Map();
  for (const pod of pods) {
    const owner = madeBy(pod);
    const { level, text, why } = podStatus(pod);
    if (!owner || level !== "bad") continue;
    const key = ownerKey({ ...owner, namespace: pod.metadata.namespace });
    if (!found.has(key)) found.set(key, why ? `${text}: ${why}` : text);
  }
  return found;
}

/** Whether it is listed: what a Deployment or a CronJob made is not. */
export const isOwnWorkload = (object) => !controllerOf(object);

/** The selector of a workload's pods as text; "" if it has none. */
export function podSelector(kind, { spec }) {
  if (!spec?.selector) return "";
  return selectorText(
    kind === "ReplicationController" ? { matchLabels: spec.selector } : spec.selector,
  );
}
