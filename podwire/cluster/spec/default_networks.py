"""Default node and pod networks, sized to fit the cluster's nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from podwire.agents.pod_network import Network
    from podwire.emulator.spec.fields import Fields

# Tutorial 1's machines: etcd e1 .51, controller c1 .101, workers from .201 (w1) upwards.
DEFAULT_NODE_NETWORK: Final = "172.17.4.0/22"
FIRST_NODE_OFFSET: Final = 201
# It contains the other one, so that addresses which a file gives stay valid.
LARGE_NODE_NETWORK: Final = "172.17.0.0/21"
# Up to so many nodes, pods have their network's usual range whether it suffices or not.
USUAL_NODES: Final = 255
# The ranges that are tried for more; the usual ones cannot grow, as the Service range is next.
LARGE_POD_CIDRS: Final = ("10.128.0.0/15", "10.128.0.0/14", "10.128.0.0/13", "10.128.0.0/12")
# kind's IPv6 range, and the one for more than USUAL_NODES.
POD_CIDR6: Final = "fd00:10:244::/56"
LARGE_POD_CIDR6: Final = "fd00:10:244::/48"
# A cluster that spans machines cannot know its size; its default ranges fit this many nodes.
SPANNING_NODES: Final = 2000
SPANNING_NODE_NETWORK: Final = "172.17.0.0/20"


def default_node_network(nodes: object) -> str:
    """The network for ``nodes`` of a cluster file; a list may specify addresses."""
    if isinstance(nodes, int) and nodes >= SPANNING_NODES:
        return SPANNING_NODE_NETWORK
    room = Prefix.parse(DEFAULT_NODE_NETWORK).size - 1 - FIRST_NODE_OFFSET
    return LARGE_NODE_NETWORK if isinstance(nodes, int) and nodes > room else DEFAULT_NODE_NETWORK


def default_pod_cidr6(nodes: object) -> Prefix:
    """Return the IPv6 pod range for ``nodes`` of a cluster file."""
    count = len(nodes) if isinstance(nodes, list) else nodes
    is_large = isinstance(count, int) and count > USUAL_NODES
    return Prefix.parse_any(LARGE_POD_CIDR6 if is_large else POD_CIDR6)


def with_default_pod_cidr(
    kind: type[Network], fields: Fields, nodes: object, *, is_installed: bool = True
) -> Network:
    """Read a network with the first range that has room for ``nodes`` of a cluster file.

    If there is none it is the default, which validation of the whole file rejects.  Unless the
    network ``is_installed``, the default is the range that its manifest assumes.
    """
    first = kind.default_pod_cidr if is_installed or not kind.manifest else kind.manifest.pod_cidr
    usual = kind.read(fields, Prefix.parse(first))
    count = len(nodes) if isinstance(nodes, list) else nodes
    if not isinstance(count, int) or count <= USUAL_NODES:
        return usual
    for text in (first, *LARGE_POD_CIDRS):
        try:
            network = kind.read(fields, Prefix.parse(text))
            network.check_capacity(count)
        except UsageError:
            continue
        return network
    return usual
