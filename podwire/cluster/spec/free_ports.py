"""Replaces the host ports of a plan that other programs, such as a local Kubernetes, have taken.

Emulated ports change only with ``emulates_host_ports``.  Where nodes have separate addresses, a
port is replaced for all of them, because nodes assume that an unknown peer has the same ports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.spec.plan import LOCALHOST, make_plan, shared_ports
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets import probes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.cluster.spec.plan import ClusterPlan, MovedPorts

# Below NodePorts and ephemeral ports.  6443 becomes 26443 if that is free, which is recognizable.
SUBSTITUTES: Final = range(20000, 30000)


class _Wanted(NamedTuple):
    """``width`` consecutive ports."""

    protocol: str
    port: int
    width: int = 1


def with_free_ports(plan: ClusterPlan) -> ClusterPlan:
    """Return a result of ``make_plan`` with substitutes for its taken ports; raises UsageError."""
    if moved := choose_ports(plan):
        return make_plan(plan.spec, plan.directory, plan.loopback_range, plan.sockets, moved)
    return plan


def choose_ports(
    plan: ClusterPlan,
    in_use: MovedPorts | None = None,
    is_taken: Callable[[str, str, int], bool] = probes.is_taken,
) -> MovedPorts:
    """Return a substitute for each taken port of a plan that has none yet; raises UsageError.

    If nodes are running, ``in_use`` are their substitutes, and only the API server can move.
    """
    # No server has the first address of a range, so only a program on all addresses is found there.
    host = f"127.{plan.loopback_range}.0.1" if plan.has_separate_hosts else LOCALHOST
    api_server = _Wanted("tcp", plan.api_port)
    wanted = dict.fromkeys((api_server, *_other_ports(plan)))
    moved = {port: other for port, other in in_use or () if port != api_server.port}
    reserved = {plan.etcd_port, *(each.port for each in wanted), *moved.values()}

    def is_free(each: _Wanted, first: int) -> bool:
        ports = range(first, first + each.width)
        return not any(is_taken(each.protocol, host, port) for port in ports)

    for each in wanted if in_use is None else (api_server,):
        if is_free(each, each.port):
            continue
        candidates = (port for port in _candidates(plan, each.port) if port not in reserved)
        substitute = next((port for port in candidates if is_free(each, port)), None)
        if substitute is None:
            raise UsageError(
                f"port {each.port}/{each.protocol} is in use on {host}, and the cluster has no "
                "free one to replace it; stop the program that uses it"
            )
        moved[each.port] = substitute
        reserved.update(range(substitute, substitute + each.width))
    return tuple(sorted(moved.items()))


def _other_ports(plan: ClusterPlan) -> Iterator[_Wanted]:
    """Yield the ports of all components except the API server."""
    if plan.embedded_etcd:
        yield _Wanted("tcp", plan.etcd_port)
    for bgp_port in filter(None, (each.ports.bgp for each in plan.spec.possible_networks)):
        # The speaker of IPv6 has the next port.
        yield _Wanted("tcp", bgp_port, 2 if 6 in plan.spec.families else 1)
    places = [(node.vxlan_port, node.carrier_port, node.kubelet_port) for node in plan.nodes]
    for vxlan_port, carrier_port, kubelet_port in dict.fromkeys(places):
        yield _Wanted("udp", vxlan_port)
        yield _Wanted("udp", carrier_port)
        yield _Wanted("tcp", kubelet_port)


def _candidates(plan: ClusterPlan, port: int) -> range:
    if plan.has_separate_hosts:
        return SUBSTITUTES[port % len(SUBSTITUTES) :]
    return shared_ports(plan.loopback_range)[::-1]
