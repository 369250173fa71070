"""The interfaces at which the packets of a selection can be captured.

A click on a cable captures at its machine, one on a session's line at its link, and one on the
shared tunnel or a label at the nearest node.  The control plane, etcd and the gateway are captured
from a neighbor.  A Service has no interface.  If routers lie between the two machines of a link,
the capture has all packets of the interface.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlencode

from podwire.diagnosis.core.views import objects
from podwire.emulator.net.topology import MANAGEMENT_NIC, NIC
from podwire.map.core.query import single_values
from podwire.map.core.snapshot import root_namespace

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.net.topology import Machine
    from podwire.map.core.actions import Json

# The choices in a menu.  The others can be reached by selecting their pod or machine.
MAX_POINTS: Final = 40
# These kinds of machines have no emulated kernel.
_WITHOUT_CAPTURE: Final = ("server", "gateway")
# The query's names for the fields of a ``CapturePoint``.
_PARAMETERS: Final = ("packets", "interface", "peer", "pod")


class CapturePoint(NamedTuple):
    """An interface of a machine or, if ``pod`` is an address, of that pod on the machine.

    With a ``peer``, only the frames from and to that neighbor count.
    """

    machine: str
    interface: str
    peer: str = ""
    pod: str = ""

    @classmethod
    def from_query(cls, query: Mapping[str, Sequence[str]]) -> CapturePoint:
        """Parse the stream's query; raises ValueError."""
        given = {"interface": NIC} | single_values(query, _PARAMETERS)
        point = cls(*(given.get(name, "") for name in _PARAMETERS))
        if point.peer and point.pod:
            raise ValueError("peer cannot be combined with pod")
        return point

    def to_json(self, owner: str) -> Json:
        """Return an entry of the page's menu; ``owner`` is the name of the machine or the pod."""
        name = f"{owner} {self.interface}"
        query = {key: value for key, value in zip(_PARAMETERS, self, strict=True) if value}
        label = f"{name} ↔ {self.peer}" if self.peer else name
        return {"name": name, "label": label, "query": urlencode(query)}


def capture_points(evidence: Evidence, selected: str) -> list[Json]:
    """Return the menu for the key of something that exists; its first entry is the default."""
    machines = evidence.topology.by_name
    kind, _, name = selected.partition("/")
    first, _, second = name.partition("/")
    points: list[CapturePoint] = []
    if kind == "machine" and machines[name].kind in _WITHOUT_CAPTURE:
        points = _facing(machines[name], evidence)
    elif kind == "machine":
        points = _of_machine(machines[name], evidence)
    elif kind == "link":
        points = _of_link(machines[first], machines[second])
    elif kind == "segment":
        ports = evidence.topology.ports[name]
        points = [CapturePoint(machine.name, nic.name) for machine, nic in ports]
    elif kind == "pod" and (pod := evidence.get("Pod", second, first)):
        points = _of_pod(pod, evidence)
    points = [each for each in points if machines[each.machine].kind not in _WITHOUT_CAPTURE]
    return [each.to_json(second if each.pod else each.machine) for each in points[:MAX_POINTS]]


def _of_machine(machine: Machine, evidence: Evidence) -> list[CapturePoint]:
    names = [nic.name for nic in machine.interfaces]
    if node := evidence.nodes.get(machine.name):
        devices = sorted(root_namespace(node)["devices"], key=lambda each: each["kind"] == "veth")
        names += [device["name"] for device in devices]
    return [CapturePoint(machine.name, name) for name in dict.fromkeys(names)]


def _facing(machine: Machine, evidence: Evidence) -> list[CapturePoint]:
    """Return the far ends of a machine's links."""
    if evidence.topology.is_routed:
        # The topology does not list the NICs of the management network.
        nodes = evidence.topology.of_kind("node")
        return [CapturePoint(node.name, MANAGEMENT_NIC) for node in nodes]
    return [
        CapturePoint(neighbor.name, nic.name, peer=machine.name)
        for own_nic in machine.interfaces
        for neighbor, nic in evidence.topology.ports[own_nic.segment]
    ]


def _of_link(one: Machine, other: Machine) -> list[CapturePoint]:
    """Return both ends of a link, or all NICs of two machines that have routers between them."""
    ends, all_nics = [], []
    for near, far in ((one, other), (other, one)):
        for nic in near.interfaces:
            all_nics.append(CapturePoint(near.name, nic.name))
            if any(each.segment == nic.segment for each in far.interfaces):
                ends.append(CapturePoint(near.name, nic.name, peer=far.name))
    return ends or all_nics


def _of_pod(pod: Object, evidence: Evidence) -> list[CapturePoint]:
    name = objects.machine_of(pod["spec"].get("nodeName", ""), evidence)
    machine = evidence.topology.by_name.get(name)
    address = pod.get("status", {}).get("podIP")
    if machine is None or not address:
        return []
    if pod["spec"].get("hostNetwork"):
        return _of_machine(machine, evidence)
    return [CapturePoint(name, interface, pod=address) for interface in (NIC, "lo")]
