"""The API for authors of pod networks.

For a routing protocol, subclass ``RoutingProtocol``, and pass the file to ``--network``.
``RoutingDaemon`` runs a real program, such as BIRD, in the same way.  For full
control, subclass ``Network`` and ``NodeNetwork``; a package registers such a network as an entry
point of the group ``podwire.networks``.  ``simulate`` and ``start_nodes`` test it in virtual time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.exports import lazy

if TYPE_CHECKING:
    from podwire.agents.cni.runtime import bridged_pods
    from podwire.agents.kubelet.sandbox import PodAttachment, PodNetwork, Sandbox
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import (
        Cluster,
        ControlPlane,
        ControlPlaneNetwork,
        DaemonEnv,
        Demo,
        Machine,
        Misconfiguration,
        Network,
        NodeNetwork,
        Ports,
        Traffic,
        Verb,
        require_subnets,
    )
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.agents.pod_network.rules import PodRules
    from podwire.agents.routed.protocol import RoutingProtocol, Timer
    from podwire.agents.routed.real_daemon import DaemonNode, RoutingDaemon
    from podwire.cluster.virtual.simulated import SimulatedNode, start_nodes
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.base.errors import UsageError
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.wants import (
        WantedChain,
        WantedDevice,
        WantedRoute,
        WantedVtep,
        Wants,
    )
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.addr import Prefix, format_ip, parse_ip
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.sim.fabric import LinkQuality
    from podwire.emulator.net.sim.world import World, simulate
    from podwire.emulator.net.stack.ip.fib import NextHop, Route, RouteType
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.wire.messages import MessageParser, ProtocolMessage
    from podwire.emulator.spec.fields import Fields
    from podwire.emulator.userland.shell.context import Command, ShellContext

__all__ = [
    "Clock",
    "Cluster",
    "Command",
    "ControlPlane",
    "ControlPlaneNetwork",
    "DaemonEnv",
    "DaemonNode",
    "Demo",
    "Fields",
    "Kernel",
    "LinkQuality",
    "Machine",
    "MessageParser",
    "Misconfiguration",
    "NetNs",
    "Network",
    "NextHop",
    "NodeConfig",
    "NodeNetwork",
    "PodAttachment",
    "PodNetwork",
    "PodRules",
    "Ports",
    "Prefix",
    "ProtocolMessage",
    "Question",
    "Reason",
    "RoleEnv",
    "Route",
    "RouteType",
    "RoutingDaemon",
    "RoutingProtocol",
    "Sandbox",
    "ShellContext",
    "SimulatedNode",
    "StackNetwork",
    "Timer",
    "Traffic",
    "UnderlayEntry",
    "UsageError",
    "Verb",
    "WantedChain",
    "WantedDevice",
    "WantedRoute",
    "WantedVtep",
    "Wants",
    "World",
    "bridged_pods",
    "format_ip",
    "parse_ip",
    "require_subnets",
    "simulate",
    "start_nodes",
]

_SOURCES = {
    "agents.cni.runtime": "bridged_pods",
    "agents.kubelet.sandbox": "PodAttachment PodNetwork Sandbox",
    "agents.pod_network.node_config": "NodeConfig",
    "agents.node_base.underlay_map": "UnderlayEntry",
    "agents.pod_network": (
        "Cluster ControlPlane ControlPlaneNetwork DaemonEnv Demo Machine "
        "Network NodeNetwork Ports Misconfiguration Traffic Verb require_subnets"
    ),
    "agents.pod_network.rules": "PodRules",
    "agents.routed.protocol": "RoutingProtocol Timer",
    "agents.routed.real_daemon": "DaemonNode RoutingDaemon",
    "emulator.base.clock": "Clock",
    "emulator.base.errors": "UsageError",
    "emulator.host.control.reasons": "Question Reason",
    "emulator.host.control.wants": "WantedChain WantedDevice WantedRoute WantedVtep Wants",
    "emulator.host.role": "RoleEnv",
    "emulator.spec.fields": "Fields",
    "cluster.virtual.simulated": "SimulatedNode start_nodes",
    "emulator.net.addr": "Prefix format_ip parse_ip",
    "emulator.net.aio.stack": "StackNetwork",
    "emulator.net.sim.fabric": "LinkQuality",
    "emulator.net.sim.world": "World simulate",
    "emulator.net.stack.ip.fib": "NextHop Route RouteType",
    "emulator.net.stack.kernel": "Kernel",
    "emulator.net.stack.netns": "NetNs",
    "emulator.net.wire.messages": "MessageParser ProtocolMessage",
    "emulator.userland.shell.context": "Command ShellContext",
}

# Type checkers see only the imports above, so they report misspelled names.
if not TYPE_CHECKING:
    __getattr__ = lazy(__name__, _SOURCES)
