"""Podwire: Kubernetes networking, emulated with real processes and real packets.

The public API is this module, ``podwire.networks`` and ``podwire.images``.  All other modules are
internal, and ARCHITECTURE.md describes their layers.  ``podwire.emulator``, ``podwire.agents`` and
``podwire.etcd`` are the directories of those names at the top of the repository.

PYTEST_DONT_REWRITE: without this marker, pytest warns if the package was imported before pytest
started.
"""

from __future__ import annotations

import os
import sys

from podwire.exports import lazy

TYPE_CHECKING = False  # instead of importing typing; see command.py
if TYPE_CHECKING:
    from podwire.apps.reach.core.report import (
        Connection,
        FlowResult,
        PolicyChange,
        ReachFinding,
        Verdict,
    )
    from podwire.apps.reach.result import Reachability
    from podwire.apps.reach.run import ReachInput, reach
    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
    from podwire.diagnosis.core.probes.matrix import Matrix
    from podwire.emulator.base.errors import PodwireError, UsageError
    from podwire.emulator.base.user_warnings import PodwireWarning
    from podwire.emulator.host.control.routing_state import NodeEvent, Route, Session, Subnet
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.errors import ApiError
    from podwire.emulator.net.addr import Addr, Prefix
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork
    from podwire.emulator.net.events import (
        AddressMoved,
        Event,
        FaultAdded,
        FaultRemoved,
        FaultRetargeted,
        MachineAdded,
        MachineChanged,
        MachineRemoved,
        Snapshot,
        StateChanged,
    )
    from podwire.emulator.net.faults import (
        Fault,
        Impairment,
        Incident,
        LinkFault,
        ProcessFault,
        Target,
    )
    from podwire.emulator.net.sim.loop import NotSimulatedError
    from podwire.emulator.net.steps import DropOrigin
    from podwire.emulator.net.topology import (
        ActiveFault,
        Address,
        Interface,
        Kind,
        Link,
        Machine,
        Role,
        Segment,
        State,
        Topology,
    )
    from podwire.emulator.net.wire.messages import ProtocolMessage
    from podwire.testing.captured_packet import CapturedPacket
    from podwire.testing.cluster import Cluster
    from podwire.testing.history.operations import Operation
    from podwire.testing.history.recorder import History
    from podwire.testing.injected_fault import InjectedFault
    from podwire.testing.instances.instance import current_pod
    from podwire.testing.labels import sometimes
    from podwire.testing.node import Node
    from podwire.testing.objects import Manifest
    from podwire.testing.observed import Completed, Hop, Trace
    from podwire.testing.run import run
    from podwire.testing.schedule import Timetable
    from podwire.testing.search.record import Chaos
    from podwire.testing.serving.host_replicas import Replica
    from podwire.testing.serving.programs import (
        AsgiApp,
        Message,
        Program,
        StreamHandler,
        WsgiApp,
    )
    from podwire.testing.serving.sync_process import SyncProcess
    from podwire.testing.sync import Response, SyncCluster
    from podwire.testing.sync_node import SyncNode

__all__ = [
    "ActiveFault",
    "Addr",
    "Address",
    "AddressMoved",
    "ApiError",
    "AsgiApp",
    "AsyncioNetwork",
    "CapturedPacket",
    "Change",
    "Chaos",
    "Cluster",
    "Completed",
    "Connection",
    "Depth",
    "DropOrigin",
    "Event",
    "Fault",
    "FaultAdded",
    "FaultRemoved",
    "FaultRetargeted",
    "Finding",
    "FindingKind",
    "FlowResult",
    "History",
    "Hop",
    "Impairment",
    "Incident",
    "InjectedFault",
    "Interface",
    "Kind",
    "Link",
    "LinkFault",
    "Machine",
    "MachineAdded",
    "MachineChanged",
    "MachineRemoved",
    "Manifest",
    "Matrix",
    "Message",
    "Node",
    "NodeEvent",
    "NotSimulatedError",
    "Object",
    "Operation",
    "PodwireError",
    "PodwireWarning",
    "PolicyChange",
    "Prefix",
    "ProcessFault",
    "Program",
    "ProtocolMessage",
    "ReachFinding",
    "ReachInput",
    "Reachability",
    "Replica",
    "Response",
    "Role",
    "Route",
    "Segment",
    "Session",
    "Snapshot",
    "State",
    "StateChanged",
    "StreamHandler",
    "Subject",
    "Subnet",
    "SyncCluster",
    "SyncNode",
    "SyncProcess",
    "Target",
    "Timetable",
    "Topology",
    "Trace",
    "UsageError",
    "Verdict",
    "WsgiApp",
    "current_pod",
    "reach",
    "run",
    "sometimes",
]

_SOURCES = {
    "emulator.base.errors": "PodwireError UsageError",
    "emulator.base.user_warnings": "PodwireWarning",
    "diagnosis.core.model.change": "Change",
    "diagnosis.core.model.finding": "Depth Finding FindingKind Subject",
    "diagnosis.core.probes.matrix": "Matrix",
    "emulator.host.control.routing_state": "NodeEvent Route Session Subnet",
    "emulator.kube.apimachinery.objects": "Object",
    "emulator.kube.client.errors": "ApiError",
    "emulator.net.addr": "Addr Prefix",
    "emulator.net.aio.asyncio_network": "AsyncioNetwork",
    "emulator.net.events": (
        "AddressMoved Event FaultAdded FaultRemoved FaultRetargeted MachineAdded MachineChanged"
        " MachineRemoved Snapshot StateChanged"
    ),
    "emulator.net.faults": "Fault Impairment Incident LinkFault ProcessFault Target",
    "emulator.net.sim.loop": "NotSimulatedError",
    "emulator.net.steps": "DropOrigin",
    "emulator.net.topology": (
        "ActiveFault Address Interface Kind Link Machine Role Segment State Topology"
    ),
    "emulator.net.wire.messages": "ProtocolMessage",
    "apps.reach.core.report": "Connection FlowResult PolicyChange ReachFinding Verdict",
    "apps.reach.result": "Reachability",
    "apps.reach.run": "ReachInput reach",
    "testing.cluster": "Cluster",
    "testing.history.operations": "Operation",
    "testing.history.recorder": "History",
    "testing.serving.host_replicas": "Replica",
    "testing.injected_fault": "InjectedFault",
    "testing.labels": "sometimes",
    "testing.node": "Node",
    "testing.objects": "Manifest",
    "testing.captured_packet": "CapturedPacket",
    "testing.observed": "Completed Hop Trace",
    "testing.run": "run",
    "testing.schedule": "Timetable",
    "testing.instances.instance": "current_pod",
    "testing.serving.programs": "AsgiApp Message Program StreamHandler WsgiApp",
    "testing.serving.sync_process": "SyncProcess",
    "testing.search.record": "Chaos",
    "testing.sync": "Response SyncCluster",
    "testing.sync_node": "SyncNode",
}

# Type checkers see only the imports above, so they report misspelled names.
if not TYPE_CHECKING:
    __getattr__ = lazy(__name__, _SOURCES)

# A zip archive turns the links to those directories into text files, and an sdist has no links.
if not os.path.isdir(os.path.join(__path__[0], "emulator")):
    __path__.append(os.path.dirname(__path__[0]))

# A plugin or a test may import Podwire before, or without, our own plugin.
if "_pytest" in sys.modules:
    from podwire.assertion_rewriting import exempt_own_modules

    exempt_own_modules()
