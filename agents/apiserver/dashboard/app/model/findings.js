// Which findings of diagnosis concern an object.

import { podStatus } from "./pods.js";

/** The key by which the map's frames refer to an object or a machine. */
export const keyOf = (kind, { namespace = "", name }) =>
  [kind, namespace, name].filter(Boolean).join("/");

/**
 * The findings and notes of a frame that are about `key`, or about one of `pods`.
 *
 * Diagnosis reports only root causes, so those about the node of a pod that is not ready count too.
 */
export function findingsAbout(frame, key, pods) {
  const keys = new Set([key]);
  for (const pod of pods) {
    keys.add(keyOf("pod", pod.metadata));
    const isUnready = ["busy", "bad"].includes(podStatus(pod).level);
    if (isUnready && pod.spec.nodeName) keys.add(keyOf("machine", { name: pod.spec.nodeName }));
  }
  const chosen = (findings = [], level) =>
    findings
      .filter((each) => [each.key, each.subject].some((about) => about && keys.has(about)))
      .map((each) => ({ key: each.key, cause: each.cause, level }));
  return [
    ...chosen(frame.findings, "bad"),
    ...chosen(frame.stuck_pods, "idle"),
    ...chosen(frame.notes, "idle"),
  ];
}
