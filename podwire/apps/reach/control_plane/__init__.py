"""The controllers that the cluster of ``podwire reach`` runs.

That cluster has only the objects of its blueprint, and no user looks at them.  It therefore runs
without the controllers of other kinds.  Its Deployments and ReplicaSets get a status only if they
fail to create pods: their usual progress reports are a third of all writes to the API server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.table import CONTROLLERS

if TYPE_CHECKING:
    from collections.abc import Collection

_REPLACED: Final = ("replicaset", "deployment")
OMITTED: Final = (
    # The blueprint has none of their kinds.
    *("cronjob", "disruption", "horizontalpodautoscaler", "ingress", "gateway", "resourcequota"),
    *("persistentvolume", "ephemeralvolume", "pvcprotection", "pvprotection"),
    "certificatesigningrequest",
    # No owner and no namespace is ever deleted.
    *("garbagecollector", "namespace"),
    # No probe and no explanation reads what they write.
    *("endpoints", "notemulated", "clusterroleaggregation"),
)
# These run only if the blueprint has an object of their kind.
_KINDS: Final = {
    "replicationcontroller": "ReplicationController",
    "daemonset": "DaemonSet",
    "statefulset": "StatefulSet",
    "job": "Job",
    "endpointslicemirroring": "Endpoints",
}


def needed_controllers(kinds: Collection[str]) -> tuple[str, ...]:
    """Return the controllers for a blueprint whose objects have these kinds."""
    idle = [name for name, kind in _KINDS.items() if kind not in kinds]
    return (
        *(f"{__name__}.{name}" for name in _REPLACED),
        *(name for name in CONTROLLERS if name not in (*_REPLACED, *OMITTED, *idle)),
    )
