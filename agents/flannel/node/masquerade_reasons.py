"""Explains the connections that fail because a node does not masquerade its pods."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables

if TYPE_CHECKING:
    from podwire.agents.pod_network import Machine
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.reasons import Question
    from podwire.emulator.net.addr import Prefix


def unmasqueraded(question: Question, pods: Prefix, machine: Machine) -> Reason | None:
    """Name the missing ``--ip-masq`` if one of this node's ``pods`` gets no replies."""
    config, installed = machine.config, machine.config.pod_network.system_pod()
    assert installed is not None
    is_reply = not question.port and question.protocol != "icmp"
    pod, server = question.source, question.address
    if is_reply:
        pod, server = server, pod
    ip = parse_address(server)
    far = config.topology.by_address.get(ip)
    # A client machine may have a route to pods, so it counts only if the request has arrived.
    is_outside = far and far.kind == "client" and far.name in question.path and not question.port
    is_unrouted = is_outside or _is_in_boundary_stack(ip, question.port, config)
    if not is_unrouted or not pod or parse_address(pod) not in pods:
        return None
    # The bridge plugin or a user may masquerade the pod instead.
    netfilter = machine.kernel.root.netfilter.of(pods.version)
    rules = run_iptables(netfilter, ["-t", "nat", "-S", "POSTROUTING"]).stdout
    if any(each in rules for each in (f"-s {pod}/", "-j MASQUERADE", "-j SNAT")):
        return None
    cause = (
        "flanneld runs without --ip-masq, so pods are not masqueraded, and servers outside the pod "
        "network have no route for their replies."
    )
    remedy = "Add --ip-masq to the args of the container kube-flannel"
    edit = ["kubectl", "-n", installed.namespace, "edit", f"daemonset/{installed.name}"]
    effect = f"Pods of {config.name} get no replies from {server}."
    subject = "DaemonSet", installed.name, installed.namespace
    return Reason("route-missing", cause, remedy, [edit], effect, subject)


def _is_in_boundary_stack(ip: int, port: int, config: NodeConfig) -> bool:
    """Report whether a server is in the boundary stack, and that has no route to pods."""
    is_routed = config.topology.is_routed
    if ip in config.machine.addresses or (config.shares_network and not is_routed):
        return False
    relays = (each for each in config.relays if not (is_routed and each in config.shared_relays))
    return (ip, port) in {(config.gateway, 53), *((each.ip, each.port) for each in relays)}
