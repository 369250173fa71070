"""The ports of a node that programs on the host can reach.

They are those of Services, of pods (hostPort, hostNetwork) and of the pod network.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.kubeproxy.core.ruleset import NodePort
    from podwire.agents.kubeproxy.daemon import ExternalPort
    from podwire.agents.node.boundary.early_ports import EarlyPorts
    from podwire.agents.node.boundary.node_ports import NodePorts


class HostPorts:
    """Opens the ports that kube-proxy, the kubelet and the pod network report."""

    def __init__(self, sockets: NodePorts, early: EarlyPorts, pod_version: int = 4) -> None:
        """``pod_version`` is the IP version by which the host reaches the ports of pods."""
        self._pod_version = pod_version
        self._sockets = sockets
        self._early = early
        self._node_ports: tuple[NodePort, ...] = ()
        self._external: tuple[ExternalPort, ...] = ()
        self._of_pods: tuple[tuple[str, int], ...] = ()
        self._of_network: tuple[tuple[str, int], ...] = ()

    @property
    def node_ports(self) -> list[tuple[str, int]]:
        """The protocol, in lower case, and number of each NodePort."""
        return [*dict.fromkeys((each.protocol.lower(), each.port) for each in self._node_ports)]

    def set_node_ports(self, ports: tuple[NodePort, ...]) -> None:
        """Open the Services' NodePorts, and store them for the next start."""
        self._node_ports = ports
        self._early.keep(each.port for each in ports if each.protocol.lower() == "tcp")
        self._open()

    def set_external_ports(self, ports: tuple[ExternalPort, ...]) -> None:
        """Record the Services' external ports, and open those at the node's own address."""
        self._external = ports
        self._open()

    def set_pod_ports(self, ports: Iterable[tuple[str, int]]) -> None:
        """Open the ports that pods use on the node (hostPort, hostNetwork)."""
        self._of_pods = tuple(ports)
        self._open()

    def set_network_ports(self, ports: Iterable[tuple[str, int]]) -> None:
        """Open the ports of the pod network's servers."""
        self._of_network = tuple(ports)
        self._open()

    def _open(self) -> None:
        wanted: dict[int, set[tuple[str, int]]] = {4: set(), 6: set()}
        of_services: list[NodePort | ExternalPort] = [*self._node_ports]
        of_services += (each for each in self._external if not each.ip)
        for each in of_services:
            wanted[each.version].add((each.protocol.lower(), each.port))
        wanted[self._pod_version].update(self._of_pods)
        wanted[4].update(self._of_network)
        self._sockets.set_ports(
            wanted[4] | wanted[6], ipv6_only=wanted[6] - wanted[4], of_network=self._of_network
        )

    def external_services(self) -> list[dict[str, Any]]:
        """The Services at external addresses, with the port of the host that leads there."""
        return [
            {
                **{name: value for name, value in each._asdict().items() if name != "version"},
                **({"version": 6} if each.version == 6 else {}),
                "real_port": self._sockets.real_port(
                    each.protocol, each.node_port if each.ip else each.port
                ),
            }
            for each in self._external
        ]
