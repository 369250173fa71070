"""Base classes for pod networks: subclass them, and register the network in ``networks.py``.

A network consists of up to three classes:

- ``Network``: its settings in the cluster file, and its cluster-wide behavior.  Its module is
  imported when the cluster file is read; the other two only in the processes that run them.
- ``NodeNetwork``: its daemons on every node, and the plugin that connects pods.
- ``ControlPlaneNetwork``: its custom resources and controllers; many networks have none.

``node_config.py`` has the settings of a node, which include its ``Network``.

Most methods and attributes are optional.  ``examples/own-network`` is a small, complete network.
"""

from typing import TYPE_CHECKING

from podwire.exports import lazy

if TYPE_CHECKING:
    from podwire.agents.pod_network.command_line import Cluster, Demo, Verb
    from podwire.agents.pod_network.control_plane import ControlPlane, ControlPlaneNetwork
    from podwire.agents.pod_network.node import (
        LEAVE_S,
        Daemon,
        DaemonEnv,
        Machine,
        Misconfiguration,
        NodeNetwork,
    )
    from podwire.agents.pod_network.settings import (
        Network,
        Ports,
        Traffic,
        require_subnets,
        same_number,
    )

__all__ = [
    "LEAVE_S",
    "Cluster",
    "ControlPlane",
    "ControlPlaneNetwork",
    "Daemon",
    "DaemonEnv",
    "Demo",
    "Machine",
    "Misconfiguration",
    "Network",
    "NodeNetwork",
    "Ports",
    "Traffic",
    "Verb",
    "require_subnets",
    "same_number",
]

_SOURCES = {
    "agents.pod_network.command_line": "Cluster Demo Verb",
    "agents.pod_network.control_plane": "ControlPlane ControlPlaneNetwork",
    "agents.pod_network.node": "LEAVE_S Daemon DaemonEnv Machine Misconfiguration NodeNetwork",
    "agents.pod_network.settings": "Network Ports Traffic require_subnets same_number",
}

if not TYPE_CHECKING:
    __getattr__ = lazy(__name__, _SOURCES)
