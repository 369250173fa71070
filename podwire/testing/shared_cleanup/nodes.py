"""Removes the nodes that a test has added to a shared cluster, and adds those that it removed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# A cluster's last node cannot be removed.  If it collides with every missing node, a temporary node
# with one of these names is added first.
SPARES: Final = ("podwire-spare-a", "podwire-spare-b")


class Place(NamedTuple):
    """The arguments that add a node."""

    name: str
    ips: tuple[str, ...] = ()
    rack: str = ""


def places_of(status: ClusterStatus) -> list[Place]:
    """Return the nodes of a cluster, sorted by name."""
    return sorted(
        Place(node["name"], (*filter(None, (node["ip"], node.get("ip6"))),), node.get("rack", ""))
        for node in status["nodes"]
    )


def next_change(now: Sequence[Place], wanted: Sequence[Place]) -> Place | None:
    """Return the node to remove, if it is in ``now``, or else to add; None when they agree."""
    surplus = [node for node in now if node not in wanted]
    missing = [node for node in wanted if node not in now]
    if not surplus:
        return next(iter(missing), None)
    if len(now) > 1:
        return max(
            surplus,
            key=lambda node: (
                any(_collide(node, other) for other in missing),
                node.name not in SPARES,
            ),
        )
    (last,) = now
    return next(node for node in (*missing, *map(Place, SPARES)) if not _collide(node, last))


def _collide(one: Place, other: Place) -> bool:
    return one.name == other.name or not {*one.ips}.isdisjoint(other.ips)


async def restore_nodes(cluster: str, wanted: Sequence[Place]) -> set[str]:
    """Give a cluster these nodes; return the Kubernetes names of those that were removed."""
    from podwire.cluster.client.scaling import add_nodes, remove_nodes
    from podwire.testing.backends.operators import PythonOperator

    operator, removed = PythonOperator(cluster), set[str]()
    status = await operator.status()
    while node := next_change(places_of(status), wanted):
        if node in places_of(status):
            removed |= {each["node_name"] for each in status["nodes"] if each["name"] == node.name}
            await remove_nodes(operator, status, [node.name], force=True)
        else:
            await add_nodes(operator, status, [node.name], ip=",".join(node.ips), rack=node.rack)
        status = await operator.status()
    return removed
