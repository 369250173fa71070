"""The host addresses that lead into a cluster.

They stay reachable from served code, which then bypasses its pod's network, and gets a warning.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.net.addr import join_host_port
from podwire.testing.backends.cluster_client import IS_CLUSTER_REQUEST
from podwire.testing.serving.network.errors import warn_once

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance


class Entrance(NamedTuple):
    """A host address, its description, and what served code should use instead."""

    address: tuple[str, int]
    description: str
    advice: str


# The API server of each ``serve`` block, each attached run's proxy, and the port of each ``url()``.
ENTRANCES: Final[list[Entrance]] = []


def api_entrance(host: str, port: int) -> Entrance:
    """Describe an address at which the test reaches the API server."""
    return Entrance(
        (host, port),
        "the test's address of the API server",
        "Create a client in the pod from its in-cluster configuration, as load_incluster_config() "
        "and kr8s.asyncio.api() do, instead of using the test's client or KUBECONFIG",
    )


def service_entrance(host: str, port: int, service: str, service_port: int) -> Entrance:
    """Describe the address that ``url()`` returns for a Service, which is ``NAME.NAMESPACE``."""
    return Entrance(
        (host, port),
        "the address from url()",
        f"Connect to the Service at {join_host_port(service, service_port)} instead",
    )


def find_entrance(address: Any) -> Entrance | None:
    """Return the entrance at a socket address, if there is one."""
    if not isinstance(address, tuple):
        return None
    return next((each for each in tuple(ENTRANCES) if each.address == address[:2]), None)


def admit(instance: Instance, address: Any) -> bool:
    """Return whether served code may send to a host address; if so, warn of the bypass."""
    if (entrance := find_entrance(address)) is None:
        return False
    if IS_CLUSTER_REQUEST.get():
        return True
    warn_once(
        instance,
        f"sends to {join_host_port(*entrance.address)}, {entrance.description}. That traffic "
        "starts on the host, so the pod's network faults, NetworkPolicies and service account do "
        f"not apply to it. {entrance.advice}",
    )
    return True
