"""Where a link fault is, which traffic passes it, and which does not."""

from __future__ import annotations

from typing import Final, NamedTuple


class Placement(NamedTuple):
    """The pods are those of ``link_scene.PODS``."""

    # The names for the client's and the server's end: sides, or the owners of a device for ``tc``.
    names: tuple[str, str]
    # Clients and servers whose traffic the fault does not name.
    bystanders: tuple[tuple[str, str], ...]
    client: str = "client"
    server: str = "server"
    # If true, the fault names only the end that sends, or the server's for both directions.
    is_one_sided: bool = False
    namespace: str = "default"

    @property
    def is_at_machines(self) -> bool:
        """True if the fault is at the nodes' interfaces, where the headers of tunnels count."""
        return all(name.startswith("node-") for name in self.names)

    @property
    def is_symmetric(self) -> bool:
        """True if both ends have one name, so that there is no direction."""
        return self.names[0] == self.names[1]


_NODES: Final = ("node-0", "node-1")
_WITHIN_NODES: Final = (("client", "local"), ("server", "neighbor"))
_OTHER_PEERS: Final = (("client", "neighbor"), ("local", "server"))
_OTHER_PODS: Final = (("local", "neighbor"),)
_PAIR: Final = ("group=pair", "group=pair")

SIDES: Final = {
    "nodes": Placement(_NODES, (("client", "remote"),)),
    "one-node": Placement(_NODES, _WITHIN_NODES, is_one_sided=True),
    "node-addresses": Placement(_NODES, (("client", "remote"),), "host-0", "host-1"),
    "pods": Placement(("client", "pod/server"), _OTHER_PEERS),
    "pods-on-one-node": Placement(("client", "app=local"), _OTHER_PEERS, server="local"),
    "one-pod": Placement(("client", "server"), _OTHER_PODS, is_one_sided=True),
    "services": Placement(("service/client", "service/server"), _OTHER_PEERS),
    "one-service": Placement(("service/client", "service/server"), _OTHER_PODS, is_one_sided=True),
    "replicas": Placement(_PAIR, _OTHER_PEERS),
    "one-workload": Placement(_PAIR, _OTHER_PODS, is_one_sided=True),
    "pod-and-node": Placement(("client", "node-1"), (("client", "remote"), ("local", "server"))),
    "pod-and-node-address": Placement(
        ("client", "node-1"), (("local", "host-1"),), server="host-1"
    ),
    "node-address-and-pod": Placement(("node-0", "server"), (("host-0", "neighbor"),), "host-0"),
}
IN_NAMESPACE: Final = {
    "namespaced": Placement(
        ("client", "service/server"),
        (("client", "server"),),
        "bank/client",
        "bank/server",
        namespace="bank",
    )
}
# The eth0 of each end that sends.
DEVICES: Final = {
    "pod-device": Placement(("client", "server"), _OTHER_PODS),
    "node-device": Placement(_NODES, _WITHIN_NODES),
}
PLACEMENTS: Final = SIDES | IN_NAMESPACE | DEVICES
