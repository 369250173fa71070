"""The path of a probe in terms of the map: the pods, devices and Services of each stage."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.diagnosis.core.journey import ROOT
from podwire.emulator.diagnosis.core.objects import external_addresses
from podwire.emulator.diagnosis.core.path import service_of
from podwire.emulator.map.core.keys import object_key
from podwire.emulator.map.core.snapshot import key

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Mapping

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.path import Stage
    from podwire.emulator.diagnosis.trace_result import Traced

_DEVICE_EVENTS: Final = ("receive", "conntrack", "neigh", "transmit", "encap", "decap")
_VETH_EVENTS: Final = ("receive", "route", "transmit")


class Stop(NamedTuple):
    """A pod (by its key) or a device on a machine; with neither, the machine itself."""

    machine: str
    pod: str = ""
    device: str = ""
    # Whether the device is the machine's end of a pod's veth pair.
    is_veth: bool = False


class Leg(NamedTuple):
    """One stage: the stops that it passes, and the key of the Service that it concerns, or ""."""

    kind: str
    summary: str
    stops: tuple[Stop, ...]
    service: str = ""
    dropped: bool = False
    # Whether it stands for whole exchanges, such as a lookup, and is shown at the client.
    is_at_client: bool = False
    direction: str = "request"

    @property
    def is_back(self) -> bool:
        """Whether the packet is a reply or an ICMP error."""
        return self.kind in ("reply", "error") or self.direction != "request"


class ProbePath(NamedTuple):
    """The legs of a probe, one for each stage of its path; ``target`` is a key or ""."""

    legs: tuple[Leg, ...]
    target: str = ""
    cause: str = ""
    version: int = 4

    @property
    def pinned(self) -> frozenset[str]:
        """The keys that the map must draw individually."""
        stops = [stop for leg in self.legs for stop in leg.stops]
        keys = {
            self.target,
            *(leg.service for leg in self.legs),
            *(stop.pod for stop in stops),
            *(key("machine", stop.machine) for stop in stops),
        }
        return frozenset(keys - {""})


def path_of(traced: Traced) -> ProbePath:
    """Return the legs of a trace's stages."""
    evidence, client = traced.evidence, traced.attempt.client
    pods = {
        (owner.node, owner.namespace["name"]): object_key("pod", pod)
        for address, pod in evidence.pods_by_address.items()
        if (owner := evidence.owners.get(address))
    }
    veths: set[tuple[str, str]] = set()
    for name, node in evidence.nodes.items():
        devices = node["namespaces"][0]["devices"]
        veths |= {(name, each["name"]) for each in devices if each["kind"] == "veth"}
    legs = []
    for stage in traced.path:
        if stage["kind"] == "proxy" and traced.attempt.backend:
            client = traced.attempt.backend.client
        elif stage["kind"] in ("listener", "request"):
            client = (stage["kind"] == "listener" and traced.attempt.proxy) or traced.attempt.client
            client = traced.attempt.backend.client if traced.attempt.backend else client
        start = Stop(client.node, key("pod", client.pod, client.namespace) if client.pod else "")
        is_at_client = stage["before"] is None
        stops = [start] if is_at_client else [*_stops(stage, pods, veths)] or [Stop(stage["node"])]
        if stage["kind"] == "send":
            stops.insert(0, start)
        distinct = tuple(stop for stop, _ in itertools.groupby(stops))
        service = _service(stage, evidence)
        kind, summary, dropped = stage["kind"], stage["summary"], stage["dropped"]
        legs.append(
            Leg(kind, summary, distinct, service, dropped, is_at_client, stage["direction"])
        )
    return ProbePath(tuple(legs), _target(traced), traced.cause, evidence.version)


def _stops(
    stage: Stage, pods: Mapping[tuple[str, str], str], veths: Container[tuple[str, str]]
) -> Iterator[Stop]:
    for step in stage["steps"]:
        if step["netns"] != ROOT:
            yield Stop(step["node"], pods.get((step["node"], step["netns"]), ""))
        elif (step["node"], step["device"]) in veths and step["event"] in _VETH_EVENTS:
            yield Stop(step["node"], device=step["device"], is_veth=True)
        elif step["event"] in _DEVICE_EVENTS:
            yield Stop(step["node"], device=step["device"])
        else:
            yield Stop(step["node"])


def _service(stage: Stage, evidence: Evidence) -> str:
    """Return the key of the Service that a stage translates, or at whose address it fails."""
    header, rule = stage["before"], stage["rule"]
    if header is None or not (stage["kind"] == "service" or stage["dropped"]):
        return ""
    if rule is not None and (named := service_of(rule)):
        namespace, _, name = named.partition("/")
        if service := evidence.get("Service", name, namespace):
            return object_key("service", service)
    return _service_at(header["dst"], evidence)


def _service_at(address: str, evidence: Evidence) -> str:
    for service in evidence.all("Service"):
        if address in (service["spec"].get("clusterIP"), *external_addresses(service)):
            return object_key("service", service)
    return ""


def _target(traced: Traced) -> str:
    """Return the key of the pod, machine or Service for which the probe was last addressed."""
    evidence = traced.evidence
    stages = [each for each in traced.path if each["direction"] == "request"]
    address = next((each["after"]["dst"] for each in reversed(stages) if each["after"]), "")
    if pod := evidence.pods_by_address.get(address):
        return object_key("pod", pod)
    target = traced.attempt.destination
    if target.kind == "Node":
        return key("machine", target.name)
    if target.kind in ("Pod", "Service"):
        return key(target.kind.lower(), target.name, target.namespace)
    return _service_at(address, evidence)
