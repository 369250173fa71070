"""The table of pods: what ``kubectl get pods`` makes of a status (printers.go, printPod)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    none_if_empty,
    wide,
)
from podwire.emulator.kube.apimachinery.objects import dig, is_true, items, name_of
from podwire.emulator.kube.apimachinery.times import human_duration, parse_rfc3339

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


class _PodState:
    """The STATUS, READY and RESTARTS of a pod, container by container."""

    __slots__ = ("_of_sidecars", "last_restart", "ready", "reason", "restarts")

    def __init__(self, obj: Object) -> None:
        status = obj.get("status") or {}
        self.reason = str(status.get("reason") or status.get("phase") or "")
        self.restarts = 0
        self.ready = 0
        self.last_restart: float | None = None
        # What sidecars alone count: (restarts, when the last one was).
        self._of_sidecars: tuple[int, float | None] = (0, None)
        for condition in status.get("conditions") or []:
            if (condition.get("type"), condition.get("reason")) == (
                "PodScheduled",
                "SchedulingGated",
            ):
                self.reason = "SchedulingGated"
        initializing = self._init_containers(obj, status)
        if not initializing or is_true(obj, "Initialized"):
            self._containers(obj, status)
        if dig(obj, "metadata", "deletionTimestamp"):
            if status.get("reason") == "NodeLost":
                self.reason = "Unknown"
            elif status.get("phase") not in ("Succeeded", "Failed"):
                self.reason = "Terminating"

    def _count(self, container: Object, *, sidecar: bool = False) -> None:
        restarts = container.get("restartCount") or 0
        self.restarts += restarts
        finished = parse_rfc3339(dig(container, "lastState", "terminated", "finishedAt"))
        if finished is not None:
            self.last_restart = max(finished, self.last_restart or finished)
        if sidecar:
            known, last = self._of_sidecars
            if finished is not None:
                last = max(finished, last or finished)
            self._of_sidecars = (known + restarts, last)

    def _init_containers(self, obj: Object, status: Object) -> bool:
        sidecars = {
            c.get("name")
            for c in items(obj, "spec", "initContainers")
            if c.get("restartPolicy") == "Always"
        }
        total = len(items(obj, "spec", "initContainers"))
        for i, container in enumerate(status.get("initContainerStatuses") or []):
            sidecar = container.get("name") in sidecars
            self._count(container, sidecar=sidecar)
            terminated = dig(container, "state", "terminated")
            waiting = dig(container, "state", "waiting") or {}
            if terminated is not None and terminated.get("exitCode") == 0:
                continue
            if sidecar and container.get("started"):
                self.ready += bool(container.get("ready"))
                continue
            if terminated is not None:
                self.reason = "Init:" + _terminated_words(terminated)
            elif waiting.get("reason") and waiting["reason"] != "PodInitializing":
                self.reason = f"Init:{waiting['reason']}"
            else:
                self.reason = f"Init:{i}/{total}"
            return True
        return False

    def _containers(self, obj: Object, status: Object) -> None:
        # Once the pod is initialized, restarts of init containers do not count, except sidecars.
        self.restarts, self.last_restart = self._of_sidecars
        running = False
        for container in reversed(status.get("containerStatuses") or []):
            self._count(container)
            state = container.get("state") or {}
            waiting, terminated = state.get("waiting") or {}, state.get("terminated")
            if waiting.get("reason"):
                self.reason = str(waiting["reason"])
            elif terminated is not None:
                self.reason = _terminated_words(terminated)
            elif container.get("ready") and state.get("running") is not None:
                running = True
                self.ready += 1
        if self.reason == "Completed" and running:
            self.reason = "Running" if is_true(obj, "Ready") else "NotReady"


def _terminated_words(state: Object) -> str:
    if state.get("reason"):
        return str(state["reason"])
    if state.get("signal"):
        return f"Signal:{state['signal']}"
    return f"ExitCode:{state.get('exitCode', 0)}"


def _row(obj: Object, now: float) -> list[Any]:
    state = _PodState(obj)
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    sidecars = [c for c in spec.get("initContainers") or [] if c.get("restartPolicy") == "Always"]
    total = len(spec.get("containers") or []) + len(sidecars)
    restarts = str(state.restarts)
    if state.restarts and state.last_restart is not None:
        restarts += f" ({human_duration(now - state.last_restart)} ago)"
    ips = [i.get("ip") for i in status.get("podIPs") or []]
    gates = spec.get("readinessGates") or []
    gate_text = "<none>"
    if gates:
        passed = sum(is_true(obj, str(g.get("conditionType"))) for g in gates)
        gate_text = f"{passed}/{len(gates)}"
    return [
        name_of(obj),
        f"{state.ready}/{total}",
        state.reason,
        restarts,
        age_of(obj, now),
        none_if_empty(ips[0] if ips else status.get("podIP")),
        none_if_empty(spec.get("nodeName")),
        none_if_empty(status.get("nominatedNodeName")),
        gate_text,
    ]


POD_PRINTER: Final = Printer(
    (
        NAME,
        Column("Ready", "The aggregate readiness state of this pod for accepting traffic."),
        Column("Status", "The aggregate status of the containers in this pod."),
        Column("Restarts", "The number of times the containers have been restarted."),
        AGE,
        wide("IP", "podIP address allocated to the pod."),
        wide("Node", "NodeName indicates in which node this pod is scheduled."),
        wide("Nominated Node", "nominatedNodeName is set when this pod preempts others."),
        wide("Readiness Gates", "Conditions that must be true for the pod to be ready."),
    ),
    _row,
)
