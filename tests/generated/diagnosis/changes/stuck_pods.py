"""Pods that never become ready or never go away, and that no client needs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes.change import Change, apply
from tests.generated.diagnosis.shapes import NODES

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.shapes import Object
    from tests.generated.diagnosis.survey import Survey

_IDLE: Final = {"name": "main", "image": "busybox", "command": ["sleep", "infinity"]}
_FAILS: Final = {"exec": {"command": ["cat", "/ready"]}}
# By the name of the pod: the fields of its spec.
_SPECS: Final[dict[str, Object]] = {
    "missing-file": {"containers": [_IDLE | {"readinessProbe": _FAILS}]},
    "closed-port": {"containers": [_IDLE | {"readinessProbe": {"tcpSocket": {"port": 80}}}]},
    "late-probe": {
        "containers": [_IDLE | {"readinessProbe": _FAILS | {"initialDelaySeconds": 900}}]
    },
    "endless-start": {"containers": [_IDLE | {"startupProbe": _FAILS | {"failureThreshold": 90}}]},
    "endless-init": {"initContainers": [_IDLE | {"name": "first"}]},
    "other-scheduler": {"schedulerName": "absent"},
    "finalized": {},
}
_PODS_IN_RUN: Final = 3
# Later than a note is due, and earlier than a start becomes a finding.
_ASK_BETWEEN_S: Final = (30, 100)


def stuck_pods(rng: Random, _: Survey) -> Change:
    names = sorted(rng.sample(sorted(_SPECS), _PODS_IN_RUN))
    commands = []
    for name in names:
        metadata: Object = {"name": name}
        spec = {
            "containers": [_IDLE],
            "nodeSelector": {"kubernetes.io/hostname": rng.choice(NODES)},
            "terminationGracePeriodSeconds": 1,
            **_SPECS[name],
        }
        if name == "finalized":
            metadata["finalizers"] = ["example.com/backup"]
        commands.append(
            apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        )
        if name == "finalized":
            commands.append(f"kubectl delete pod {name} --wait=false")
    ask_after_s = rng.uniform(*_ASK_BETWEEN_S)
    return Change(", ".join(names), tuple(commands), (), is_benign=True, ask_after_s=ask_after_s)
