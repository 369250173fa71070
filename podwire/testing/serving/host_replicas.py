"""The replicas of one ``Cluster.run`` block: their names, directories and Services."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.testing.serving.host_programs import new_service

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.emulator.kube.apimachinery.objects import Object

# Its value is the pod's name, by which the Service of one replica selects it.
REPLICA_LABEL: Final = "podwire.dev/replica"


@dataclass(frozen=True)
class Replica:
    """One pod of ``Cluster.run``, as the functions ``argv`` and ``ready`` receive it.

    ``name`` is the name of the pod and its DNS name, such as ``db-0``, and ``index`` its position
    in ``names``, which lists all replicas.  ``directory`` is initially empty, keeps its files
    across crashes, and is removed when the block exits.
    """

    name: str
    index: int
    names: tuple[str, ...]
    directory: Path


def replica_names(name: str, replicas: int | None) -> tuple[str, ...]:
    """Return the names of the pods; raises UsageError."""
    if replicas is None:
        return (name,)
    if type(replicas) is not int or replicas < 1:
        raise UsageError(f"run: replicas must be an integer of at least 1, got {replicas!r}")
    return tuple(f"{name}-{index}" for index in range(replicas))


def create_replicas(names: tuple[str, ...], root: Path) -> list[Replica]:
    """Create a directory in ``root`` for each replica."""
    replicas = [Replica(name, index, names, root / str(index)) for index, name in enumerate(names)]
    for replica in replicas:
        replica.directory.mkdir(mode=0o700)  # PostgreSQL and etcd require this mode
    return replicas


def replica_service(name: str, namespace: str, ports: Sequence[int]) -> Object:
    """Return the Service through which peers reach one replica, even before it is ready."""
    service = new_service(name, namespace, ports or [0])
    service["spec"] |= {"selector": {REPLICA_LABEL: name}, "publishNotReadyAddresses": True}
    if not ports:
        service["spec"] |= {"clusterIP": "None", "ports": []}
    return service
