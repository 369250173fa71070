"""Reads a cluster's objects with kubectl, and compares them with those of a later version."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    # Runs kubectl with arguments and returns its output.
    Kubectl = Callable[..., str]

# Events expire, so they are not compared here, only as keys of etcd.
_COMPUTED = ("nodes.metrics.k8s.io", "pods.metrics.k8s.io")
_EVENTS = ("events", "events.events.k8s.io")
# These change with every write.
_NOT_KEPT = ("managedFields", "resourceVersion", "generation")


def resources(kubectl: Kubectl) -> list[str]:
    """The full name of everything that can be listed."""
    return sorted(kubectl("api-resources", "--verbs=list", "-o", "name").split())


def objects(kubectl: Kubectl, *, is_real: bool = False) -> dict[str, dict[str, Any]]:
    """Every stored object but events, without its status, by kind, namespace and name."""
    names = [name for name in resources(kubectl) if name not in (*_EVENTS, *_COMPUTED)]
    if is_real:
        # To list them, the real API server probes fixed ports of the host.
        names.remove("componentstatuses")
    found = {}
    for item in json.loads(kubectl("get", ",".join(names), "-A", "-o", "json"))["items"]:
        meta = {key: part for key, part in item["metadata"].items() if key not in _NOT_KEPT}
        group = item["apiVersion"].rpartition("/")[0]
        kind = f"{item['kind']}.{group}" if group else item["kind"]
        place = "/".join(filter(None, (kind, meta.get("namespace"), meta["name"])))
        found[place] = {**item, "metadata": meta}
        found[place].pop("status", None)
    return dict(sorted(found.items()))


def lacks(now: Any, before: Any, where: str = "") -> Iterator[str]:
    """A line for each value of ``before`` that is missing or different in ``now``."""
    if isinstance(before, dict) and isinstance(now, dict):
        for name, part in before.items():
            place = f"{where}.{name}" if where else name
            if name not in now:
                # As upstream's, the API server omits these empty fields when it writes.
                if (name, part) not in (("labels", {}), ("finalizers", [])):
                    yield f"{place} is gone"
            else:
                yield from lacks(now[name], part, place)
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for index, part in enumerate(before):
            yield from lacks(now[index], part, f"{where}[{index}]")
    elif now != before:
        yield f"{where} was {before!r} and is {now!r}"
