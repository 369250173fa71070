"""Explains the traffic that fails because of the state of a node's router or bridge."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.pod_network import Misconfiguration
from podwire.agents.weave.core.ipam.storage import STORE
from podwire.agents.weave.core.mesh.names import format_name
from podwire.agents.weave.core.mesh.switch import MAC_AGE_S
from podwire.agents.weave.node.dataplane import BRIDGE
from podwire.agents.weave.settings import WEAVE
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import format_ip, format_mac, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.pod_network import Machine
    from podwire.agents.weave.core.mesh.switch import Switch
    from podwire.emulator.host.control.reasons import Question


def _ends(question: Question) -> list[int]:
    return [parse_address(question.source or question.address), parse_address(question.address)]


def hidden_bridge(question: Question, machine: Machine) -> Iterator[Reason]:
    """Blame a bridge that has no address, if the node should have routed the packet."""
    config = machine.config
    is_routed = [end in config.pod_network.pod_cidr for end in _ends(question)].count(True) == 1
    if is_routed and question.path[-1] == config.name:
        cause = (
            f"The bridge {BRIDGE} of {config.name} has no address ('weave hide'), so the node "
            "does not route between its pods and other addresses."
        )
        command = "podwire", "exec", config.name, "--", "weave", "expose"
        yield Reason("address-mismatch", cause, "Expose it again", [command])


def moved_macs(
    question: Question, machine: Machine, switch: Switch, node_names: Mapping[int, str]
) -> Iterator[Reason]:
    """Blame the local end of a path if the router knows its MAC address at another peer."""
    kernel, node, ends = machine.kernel, machine.config.name, _ends(question)
    local_macs = {
        address.ip: namespace.link(address.dev).mac
        for namespace in map(kernel.netns, kernel.netns_names())
        for address in namespace.addrs()
        if address.ip in ends
    }
    if len(local_macs) != 1:
        return  # the router sees only the traffic between nodes
    [(ip, mac)] = local_macs.items()
    if (peer := switch.remote_peer_of(mac)) is not None:
        cause = (
            f"Weave on {node} drops the frames from {format_ip(ip)}, because it has seen their MAC "
            f"address {format_mac(mac)} on {node_names.get(peer, format_name(peer))} in the last "
            f"{MAC_AGE_S / 60:.0f} minutes."
        )
        remedy = "Make sure that only one pod has this MAC address, and restart the router"
        command = "podwire", "exec", node, "--", "systemctl", "restart", WEAVE
        yield Reason("duplicate-address", cause, remedy, [command])


def ring_conflict(nodes: Sequence[str]) -> Misconfiguration:
    """Describe rings that cannot be merged; one peer cannot know which of them is right."""
    cause = (
        "Weave's peers disagree on which of them owns which addresses, so they close their "
        "connections, and pods can have the same address."
    )
    forget = f"systemctl stop {WEAVE}; rm -f /{STORE}"
    commands = [
        *(("podwire", "exec", node, "--", "sh", "-c", forget) for node in nodes),
        *(("podwire", "crash", node) for node in nodes),
    ]
    return Misconfiguration(
        "ring-conflict",
        cause,
        "Delete the stored ring of all nodes, and restart them together with their pods",
        is_local=False,
        needs_failed_session=True,
        further_commands=commands,
        restart=("podwire", "heal"),
    )
