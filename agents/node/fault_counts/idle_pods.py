"""Finds the pods that only wait for requests, as far as their sockets show."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.show.proc_net import all_sockets
from podwire.emulator.net.stack.sock.tcp import TcpConnection

if TYPE_CHECKING:
    from podwire.agents.node.fault_counts.ownership import Ownership
    from podwire.emulator.net.stack.netns import NetNs


def idle_pods(root: NetNs, ownership: Ownership, *, with_probes: bool) -> dict[str, bool]:
    """Return the keys of the node's idle pods, each with whether it has a connection.

    An idle pod listens on a port, owes no response, and has not recently been a client.  Without
    ``with_probes``, it may owe responses to its own node, as a frozen pod does to the kubelet.
    """
    clients = {ownership.pods.get(each.original.src) for each in root.netfilter.conntrack}
    found = {}
    for address, key in ownership.pods.items():
        ns = ownership.probes.namespace_of(address)
        is_server = any(not isinstance(each.socket, TcpConnection) for each in all_sockets(ns))
        connections = [each for each in ns.sockets.established().values() if not each.orphan]
        owes_response = any(
            each.has_last_read or each.rcv.queued
            for each in connections
            if with_probes or not ownership.is_own(each.remote.ip)
        )
        if is_server and not owes_response and key not in clients:
            found[key] = bool(connections)
    return found
