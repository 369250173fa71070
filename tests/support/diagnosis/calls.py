"""Builds pods that do not serve, and the failed calls that their nodes have recorded."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.support.diagnosis.edits import with_field
from tests.support.diagnosis.evidence import Fields, node_history, pod
from tests.support.diagnosis.services import CLUSTER_IP, cluster_with, finding

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

SHOP, CART = pod("shop"), pod("cart", node="node-1", ip="10.244.1.5")
EXITED = {"name": "main", "restartCount": 3, "state": {"terminated": {"exitCode": 1}}}
CRASHED = pod("shop", ready=False, status={"containerStatuses": [EXITED]})
CRASHED["status"]["conditions"].append({"type": "Initialized", "status": "True"})
NO_DB = finding("name-unknown", "Service/db", "There is no Service db.", "Create it.")


def lookup(name: str = "db", **fields: Any) -> Any:
    target = {"name": name, "error": "NXDOMAIN", "address": "", "port": 0}
    counts = {"failures": 9, "failed_probes": 0, "first_age_s": 60.0, "last_age_s": 2.0}
    flags = {"is_pending": False, "has_succeeded": False, "is_last": True, "is_shared": False}
    resolver = {"name_server": "", "is_absolute": False}
    return target | resolver | counts | flags | fields


def calling(calls: list[Any], *objects: Fields, listening: Any = None, **fields: Any) -> Evidence:
    """Return a cluster in which shop and cart have these calls; ``fields`` are their activity's."""
    activity = {
        "name": "main",
        "exit_age_s": None,
        "last_line": "Could not resolve host: db",
        "last_line_age_s": 2.0,
        "output_age_s": 2.0,
        "unfinished_line": "",
        "last_listeners": None,
        "failed_calls": calls,
    }
    containers = [activity | fields | {"pod": f"default/{name}"} for name in ("shop", "cart")]
    history = node_history(0.0, containers=containers)
    return cluster_with(*objects, listening=listening, node_state={"history": history})


def connection(address: str = CLUSTER_IP, port: int = 80, **fields: Any) -> Any:
    return lookup("", **{"address": address, "port": port, "error": "refused"} | fields)


def initialized(obj: Fields) -> Fields:
    """Return a pod whose init containers have finished."""
    conditions = [*obj["status"]["conditions"], {"type": "Initialized", "status": "True"}]
    return with_field(obj, "status.conditions", conditions)
