// Pods: their state in a word, and why one is not ready.

import { controllerOf, identity, labelsOf } from "./labels.js";

// Reasons of waiting that are part of every start.
const STARTING = new Set(["ContainerCreating", "PodInitializing"]);

/** The row of a pod in tables. */
export function podRow(pod) {
  const { spec, status = {} } = pod;
  const containers = status.containerStatuses ?? [];
  return {
    ...identity(pod),
    status: podStatus(pod),
    ready: `${containers.filter(({ ready }) => ready).length}/${spec.containers.length}`,
    restarts: containers.reduce((sum, { restartCount }) => sum + restartCount, 0),
    node: spec.nodeName ?? "",
    address: status.podIP ?? "",
    addresses: status.podIPs?.map(({ ip }) => ip) ?? (status.podIP ? [status.podIP] : []),
    labels: labelsOf(pod.metadata.labels),
  };
}

/**
 * `{level, text, why}`: level is good, busy, bad or idle; why is "" where there is nothing to say.
 */
export function podStatus(pod) {
  const { metadata, status = {} } = pod;
  if (metadata.deletionTimestamp) return { level: "busy", text: "Terminating", why: "" };
  if (status.phase === "Succeeded") return { level: "idle", text: "Completed", why: "" };
  const condition = (type) => status.conditions?.find((each) => each.type === type);
  const scheduled = condition("PodScheduled");
  if (scheduled?.status === "False") {
    return { level: "bad", text: scheduled.reason || "Pending", why: scheduled.message ?? "" };
  }
  const trouble =
    troubleOf(status.initContainerStatuses, "Init:") ?? troubleOf(status.containerStatuses, "");
  if (trouble) return trouble;
  if (status.reason) return { level: "bad", text: status.reason, why: status.message ?? "" };
  if (status.phase !== "Running") {
    return {
      level: status.phase === "Failed" ? "bad" : "busy",
      text: status.phase ?? "Pending",
      why: status.message ?? "",
    };
  }
  const ready = condition("Ready");
  if (ready?.status === "True") return { level: "good", text: "Running", why: "" };
  return { level: "busy", text: "Not ready", why: ready?.message ?? "" };
}

/** The state of the first container that waits or has ended, if any. */
function troubleOf(containers = [], prefix) {
  for (const container of containers) {
    const found = containerState(container);
    const isDone = prefix && container.state?.terminated?.exitCode === 0;
    if (isDone || found.level === "good") continue;
    return {
      level: found.level,
      text: prefix + found.text,
      why: found.why && `${container.name}: ${found.why}`,
    };
  }
  return null;
}

/**
 * `{level, text, why}` of a container.
 *
 * @param {{state?: Record<string, any>, lastState?: Record<string, any>}} status
 */
export function containerState({ state = {}, lastState = {} }) {
  if (state.running) return { level: "good", text: "Running", why: "" };
  if (state.terminated) return endOf(state.terminated);
  const { reason = "Waiting", message = "" } = state.waiting ?? {};
  const before = lastState.terminated && `last terminated with ${endOf(lastState.terminated).text}`;
  const level = STARTING.has(reason) || !state.waiting ? "busy" : "bad";
  return { level, text: reason, why: [before, message].filter(Boolean).join("; ") };
}

function endOf({ exitCode, signal, reason, message = "" }) {
  if (exitCode === 0) return { level: "idle", text: reason || "Completed", why: message };
  const how = signal ? `signal ${signal}` : `exit code ${exitCode}`;
  return { level: "bad", text: `${reason || "Error"}, ${how}`, why: message };
}

/**
 * The rows of a pod's containers; init containers come first.
 *
 * @param {{spec: any, status?: Record<string, any>}} pod
 */
export function containerRows({ spec, status = {} }) {
  const row =
    (isInit, statuses = []) =>
    (container) => {
      const found = statuses.find(({ name }) => name === container.name) ?? {};
      return {
        key: container.name,
        name: container.name,
        isInit,
        image: container.image,
        status: containerState(found),
        restarts: found.restartCount ?? 0,
        ports: (container.ports ?? []).map(
          ({ containerPort, protocol = "TCP" }) => `${containerPort}/${protocol}`,
        ),
      };
    };
  return [
    ...(spec.initContainers ?? []).map(row(true, status.initContainerStatuses)),
    ...spec.containers.map(row(false, status.containerStatuses)),
  ];
}

/** `{kind, name}` of what made a pod; a ReplicaSet of a Deployment stands for that. */
export function madeBy(pod) {
  const owner = controllerOf(pod);
  if (!owner) return null;
  const hash = pod.metadata.labels?.["pod-template-hash"];
  if (owner.kind === "ReplicaSet" && hash && owner.name.endsWith(`-${hash}`)) {
    return { kind: "Deployment", name: owner.name.slice(0, -hash.length - 1) };
  }
  return { kind: owner.kind, name: owner.name };
}
