"""Decides whether pods listen on the ports to which their Services send; pure.

No object says so, because a program need not declare its ports.  A port that a pod neither declares
nor probes is therefore open, unless the base or a probe shows that another one is meant.  For a
dump, which is usually taken because of a fault, a warning lists each such decision.
"""

from __future__ import annotations

import re
from collections import defaultdict
from itertools import product
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.apps.reach.blueprint.workloads import find_workloads
from podwire.apps.reach.core.named.settings import Settings, config_maps_of
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.apimachinery.label_index import ObjectsByLabel
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.kube.client.meta import key_of, labels_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# A port's number, and its protocol in upper case.
Port = tuple[int, str]

# The workloads that are named for one Service.
MAX_WORKLOADS: Final = 3
# The ports that a sentence lists.
MAX_PORTS: Final = 5
_IN_SETTINGS: Final = "its settings have that number"
_OPTIONAL: Final = "a program can listen on a port without declaring it"
_IMAGE_VERSION: Final = re.compile("[:@][^/]*$")
_PROBE_KINDS: Final = ("httpGet", "tcpSocket", "grpc")
_PROBES: Final = ("startupProbe", "readinessProbe", "livenessProbe")
_CLOSED: Final = "Target ports that are assumed to be closed, because the pods do not declare them"
_OPEN: Final = "Target ports that are assumed to be open, although the pods do not declare them"
_MIXED: Final = "Services with several workloads, whose stand-ins respond alike"


class WorkloadPort(NamedTuple):
    """A port of the workload with a name such as ``shop/deployment/web``."""

    workload: str
    number: int
    protocol: str


class Undeclared(NamedTuple):
    """A target port that a workload does not declare; without a ``doubt``, it is a fault."""

    evidence: str
    doubt: str = ""

    @property
    def is_closed(self) -> bool:
        """Whether the stand-ins do not listen on it."""
        return not self.doubt


def numeric_targets(service: Object) -> Iterator[Port]:
    """Yield the target ports of a Service, except the names, which refer to declared ports."""
    for port in items(service, "spec", "ports"):
        target = port.get("targetPort") or port["port"]
        if isinstance(target, int):
            yield target, port.get("protocol") or "TCP"


def undeclared_ports(
    inputs: Inputs, base: Inputs | None, differences: Differences, *, lists_closed: bool
) -> dict[WorkloadPort, Undeclared]:
    """Return the target ports that deserve a finding or a remark.

    ``differences`` gets the guesses about a dump, and with ``lists_closed`` all closed ports.
    """
    state, earlier = _State(inputs), _State(base) if base else None
    found: dict[WorkloadPort, Undeclared] = {}
    for key, members in state.members.items():
        if len(dumped := [member.label for member in members if member.is_dumped]) > 1:
            differences.add(_MIXED, f"{key} ({listed(dumped, MAX_WORKLOADS)})")
        for port in numeric_targets(state.services[key]):
            showing = [member for member in members if state.shows(member, port)]
            for member in members:
                declared = state.declared[member.full_name]
                if port in declared:
                    continue
                is_shown = state.shows(member, port)
                sign = "" if is_shown else state.sign_of_fault(key, member, port, earlier)
                if (member.is_dumped and not is_shown) or (sign and lists_closed):
                    entry = f"{port[0]}/{port[1]} of Service {key} at {member.label}"
                    differences.add(_CLOSED if sign else _OPEN, entry)
                target = WorkloadPort(member.full_name, *port)
                if sign:
                    found[target] = Undeclared(sign)
                elif declared or (showing and not is_shown):
                    evidence = f"its pods declare {_listed(declared) or 'no port'}"
                    doubt = _IN_SETTINGS if is_shown else _OPTIONAL
                    found.setdefault(target, Undeclared(evidence, doubt))
    return found


class _State:
    """The Services of one input, by namespace and name, with their workloads and ports."""

    def __init__(self, inputs: Inputs) -> None:
        workloads = find_workloads(inputs.documents)
        self._config_maps = config_maps_of(inputs)
        # The ports that each workload declares or probes.
        self.declared = {each.full_name: _declared(each) | _probed(each) for each in workloads}
        # The port of a headless Service is often a placeholder.
        services = [each for each in inputs.of_kind("Service", "") if not is_headless(each)]
        self.services = {key_of(service): service for service in services}
        pods = [(each, labels_of(template)) for each in workloads for template in each.templates]
        by_label = ObjectsByLabel((pod, pod[1]) for pod in pods)
        self.members: dict[str, list[Workload]] = {}
        # The ports of each workload to which each Service sends.
        self.targets: dict[str, dict[str, set[Port]]] = defaultdict(dict)
        for key, service in self.services.items():
            selector = dig(service, "spec", "selector")
            if not selector or service["spec"].get("type") == "ExternalName":
                continue
            for workload, labels in by_label.candidates(list(selector.items())):
                targets = self.targets[workload.full_name]
                is_near = workload.namespace == namespace_of(service)
                if is_near and key not in targets and service_selects(selector, labels):
                    self.members.setdefault(key, []).append(workload)
                    targets[key] = _targets(service, workload)

    def shows(self, workload: Workload, port: Port) -> bool:
        """Return whether a workload declares or probes a port, or its settings have the number."""
        declared = self.declared[workload.full_name]
        if any(number == port[0] for number, _ in declared):
            return port in declared
        # After the name of another host, the number is not its own port.
        pattern = re.compile(rf"(?:localhost:|(?<![\w.])(?<![a-z]:)){port[0]}(?![\w.])")
        settings = Settings(workload.namespace, self._config_maps.get(workload.namespace, {}))
        spec = workload.templates[0]["spec"]
        for container in (*_containers(workload), *items(spec, "initContainers")):
            values = list(settings.values(container, spec))
            for probe in _PROBES:
                values += items(container, probe, "exec", "command")
            if any(map(pattern.search, values)):
                return True
        return False

    def sign_of_fault(
        self, service: str, workload: Workload, port: Port, earlier: _State | None
    ) -> str:
        """Return what shows that a workload does not listen on an undeclared port, or ""."""
        if workload.is_idle or workload.templates[0]["spec"].get("hostNetwork"):
            return ""
        if earlier and (sign := self._sign_in_change(service, workload, port, earlier)):
            return sign
        name = workload.full_name
        is_served = any(ports & self.declared[name] for ports in self.targets[name].values())
        probed = _probed(workload) & _declared(workload)
        if probed and not is_served and _is_contradicted(workload, showing=()):
            return f"a probe confirms {_listed(probed)}, to which no Service sends"
        return ""

    def _sign_in_change(self, service: str, workload: Workload, port: Port, earlier: _State) -> str:
        name = workload.full_name
        if service in earlier.targets[name]:
            former = earlier.targets[name][service]
            working = former & earlier.declared[name]
            lost = working - (self.targets[name][service] & self.declared[name])
            if lost and self.declared[name] and port not in former - working:
                return f"in the base, the Service sent to the declared port {_listed(lost)}"
            return ""
        servers = []
        for member in self.members[service]:
            if (
                port in self.declared[member.full_name]
                and service in earlier.targets[member.full_name]
            ):
                servers.append(member)
        if servers and _is_contradicted(workload, servers):
            return "in the base, the Service did not select this workload"
        return ""


def _listed(ports: set[Port]) -> str:
    return listed((f"{number}/{protocol}" for number, protocol in sorted(ports)), MAX_PORTS)


def _declared(workload: Workload, name: str = "") -> set[Port]:
    """Return the ports that a workload's pods declare, or only those with a name."""
    ports = set()
    for template in workload.templates:
        for port in container_ports(template["spec"]):
            if name in ("", port.get("name")):
                ports.add((port["containerPort"], port.get("protocol") or "TCP"))
    return ports


def _probed(workload: Workload) -> set[Port]:
    ports: set[Port] = set()
    for container, probe, kind in product(_containers(workload), _PROBES, _PROBE_KINDS):
        if port := dig(container, probe, kind, "port"):
            ports |= _declared(workload, port) if isinstance(port, str) else {(port, "TCP")}
    return ports


def _targets(service: Object, workload: Workload) -> set[Port]:
    """Return the ports of a workload to which a Service sends, by number or by name."""
    targets = set(numeric_targets(service))
    for port in items(service, "spec", "ports"):
        if (target := port.get("targetPort")) and isinstance(target, str):
            targets |= _declared(workload, target)
    return targets


def _is_contradicted(workload: Workload, showing: Sequence[Workload]) -> bool:
    """Return whether a port belongs to another program, or all containers declare other ones."""
    if showing:
        return programs_of(workload) not in map(programs_of, showing)
    return all(container.get("ports") for container in _containers(workload))


def _containers(workload: Workload) -> list[Object]:
    return items(workload.templates[0], "spec", "containers")


def programs_of(workload: Workload) -> list[object]:
    """Return what a workload's containers run, whatever the versions of their images."""
    return [
        [
            _IMAGE_VERSION.sub("", container.get("image", "")),
            container.get("command"),
            container.get("args"),
        ]
        for container in _containers(workload)
    ]
