"""Translates each stage of a probe into the pods, devices and Services that it passes.

The result does not depend on a layout, so it can be drawn again on each new frame.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.packets.journey import ROOT
from podwire.diagnosis.core.packets.step_texts import service_of
from podwire.diagnosis.core.views.objects import external_addresses
from podwire.map.core.keys import object_key
from podwire.map.core.snapshot import key, root_namespace

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Client
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.output.stages import Stage
    from podwire.diagnosis.trace_result import Traced

# The events of a step that happen at its device, and those that do if the device is a veth.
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
    """One stage of a probe, with the stops that it passes."""

    kind: str
    summary: str
    stops: tuple[Stop, ...]
    # The key of the Service that the stage concerns, or "".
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
    """The legs of a probe, one for each stage of its path."""

    legs: tuple[Leg, ...]
    # The key of what the probe should have reached, or "".
    target: str = ""
    # Why the probe failed, or "".
    cause: str = ""
    version: int = 4

    @property
    def pinned(self) -> frozenset[str]:
        """The keys that the map must draw individually."""
        keys = {self.target}
        for leg in self.legs:
            keys.add(leg.service)
            for stop in leg.stops:
                keys |= {stop.pod, key("machine", stop.machine)}
        return frozenset(keys - {""})


def path_of(traced: Traced) -> ProbePath:
    """Return the legs of a trace's stages."""
    evidence = traced.evidence
    locator = _StopLocator(evidence)
    sender = _stop_at(traced.attempt.client)
    legs = []
    for stage in traced.path:
        sender = _new_sender(stage, traced) or sender
        # Such a stage follows no single packet.
        is_at_client = stage["before"] is None
        stops = [sender] if is_at_client else locator.stops_of(stage)
        if stage["kind"] == "send":
            stops.insert(0, sender)
        leg = Leg(
            kind=stage["kind"],
            summary=stage["summary"],
            stops=tuple(stop for stop, _repeats in itertools.groupby(stops)),
            service=_service_of_stage(stage, evidence),
            dropped=stage["dropped"],
            is_at_client=is_at_client,
            direction=stage["direction"],
        )
        legs.append(leg)
    return ProbePath(
        legs=tuple(legs), target=_target(traced), cause=traced.cause, version=evidence.version
    )


def _new_sender(stage: Stage, traced: Traced) -> Stop | None:
    """Return who acts from a stage on, if that changes: behind a Gateway, its proxy does."""
    attempt, kind = traced.attempt, stage["kind"]
    for tier in attempt.intermediate if kind == "proxy" else ():
        if (tier.client.node, tier.client.pod) == (stage["node"], stage["pod"]):
            return _stop_at(tier.client)
    if attempt.backend and kind in ("proxy", "listener", "request"):
        return _stop_at(attempt.backend.client)
    if attempt.proxy and kind == "listener":
        return _stop_at(attempt.proxy)
    if kind in ("listener", "request"):
        return _stop_at(attempt.client)
    return None


def _stop_at(client: Client) -> Stop:
    if client.pod:
        return Stop(client.node, pod=key("pod", client.pod, client.namespace))
    return Stop(client.node)


class _StopLocator:
    """Finds the pods and devices at which the steps of a stage happen."""

    def __init__(self, evidence: Evidence) -> None:
        # The key of each pod, by its machine and the name of its network namespace.
        self._pods: dict[tuple[str, str], str] = {}
        for address, pod in evidence.pods_by_address.items():
            if owner := evidence.owners.get(address):
                self._pods[owner.node, owner.namespace["name"]] = object_key("pod", pod)
        # Each machine with the name of each of its veths.
        self._veths: set[tuple[str, str]] = set()
        for name, node in evidence.nodes.items():
            for device in root_namespace(node)["devices"]:
                if device["kind"] == "veth":
                    self._veths.add((name, device["name"]))

    def stops_of(self, stage: Stage) -> list[Stop]:
        """Return a stop for each step of a stage, or its machine if it has no steps."""
        stops = []
        for step in stage["steps"]:
            machine, device = step["node"], step["device"]
            if step["netns"] != ROOT:
                stops.append(Stop(machine, pod=self._pods.get((machine, step["netns"]), "")))
            elif (machine, device) in self._veths and step["event"] in _VETH_EVENTS:
                stops.append(Stop(machine, device=device, is_veth=True))
            elif step["event"] in _DEVICE_EVENTS:
                stops.append(Stop(machine, device=device))
            else:
                stops.append(Stop(machine))
        return stops or [Stop(stage["node"])]


def _service_of_stage(stage: Stage, evidence: Evidence) -> str:
    """Return the key of the Service that a stage translates, or at whose address it fails."""
    header, rule = stage["before"], stage["rule"]
    if header is None or not (stage["kind"] == "service" or stage["dropped"]):
        return ""
    if rule is not None and (qualified_name := service_of(rule)):
        namespace, _, name = qualified_name.partition("/")
        if service := evidence.get("Service", name, namespace):
            return object_key("service", service)
    return _service_at(header["dst"], evidence)


def _service_at(address: str, evidence: Evidence) -> str:
    """Return the key of the Service that has an address, or ""."""
    for service in evidence.all("Service"):
        if address in (service["spec"].get("clusterIP"), *external_addresses(service)):
            return object_key("service", service)
    return ""


def _target(traced: Traced) -> str:
    """Return the key of the pod, machine or Service for which the probe was last addressed."""
    evidence = traced.evidence
    address = _last_destination(traced)
    if pod := evidence.pods_by_address.get(address):
        return object_key("pod", pod)
    destination = traced.attempt.destination
    if destination.kind == "Node":
        return key("machine", destination.name)
    if destination.kind in ("Pod", "Service"):
        return key(destination.kind.lower(), destination.name, destination.namespace)
    return _service_at(address, evidence)


def _last_destination(traced: Traced) -> str:
    """Return the request's destination address after all translations, or ""."""
    for stage in reversed(traced.path):
        header = stage["after"]
        if header and stage["direction"] == "request":
            return header["dst"]
    return ""
