"""Checks that the controllers of Ingresses and Gateway API routes can reach their backends.

A controller connects to the pods behind a Service, not to its address.  It is usually not in the
input; then a backend is faulty only if nothing that could be a controller reaches it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.named.misspellings import is_misspelling
from podwire.apps.reach.core.named.routes import (
    backends,
    has_proxy_image,
    is_controller,
    is_for_mesh,
)
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.core.services import service_name
from podwire.apps.reach.core.table import BLOCKED
from podwire.apps.reach.findings.diagnosed import why_missing, why_no_port
from podwire.apps.reach.findings.path_doubts import doubt_about_path
from podwire.diagnosis.core.model.finding import as_clause
from podwire.diagnosis.core.services.ingress_backends import Resolution, resolve_backend
from podwire.diagnosis.core.views.objects import selected_pods, similar_service
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery.objects import namespace_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.named.routes import RouteBackend
    from podwire.apps.reach.core.table import Key
    from podwire.apps.reach.findings.doubts import Doubts
    from podwire.apps.reach.findings.faults import Faults
    from podwire.apps.reach.survey import Survey
    from podwire.emulator.kube.apimachinery.objects import Object

# The clause about the port, which comes last among the reasons why a rule does not match.
_ABOUT_PORT: Final = re.compile(r"the packet is for .*|\S+ declares no \w+ port named .*")


class _Fault(NamedTuple):
    """Why a backend gets no traffic; without a cause, it does."""

    cause: str = ""
    # If False, the result is only a remark.  For ``guess``, see ``Faults.add``.
    is_certain: bool = True
    guess: str = ""


async def check_routes(survey: Survey, doubts: Doubts, faults: Faults) -> None:
    """Add a finding or a remark for each backend of a route that cannot get its traffic."""
    routes = [each for each in survey.lab.inputs.references if each.object["kind"] != "ConfigMap"]
    if not routes:
        return
    check = _Check(survey, doubts, faults)
    for document in routes:
        checked = set()
        for backend in backends(document.object):
            if (backend.namespace, backend.service, backend.port) not in checked:
                checked.add((backend.namespace, backend.service, backend.port))
                await check.run(backend, document.origin)


class _Check:
    """Checks the backends in one state of the cluster."""

    def __init__(self, survey: Survey, doubts: Doubts, faults: Faults) -> None:
        self._survey = survey
        self._faults = faults
        # The pod template of each workload of the input.
        self._templates = {name: each.templates[0] for name, each in doubts.workloads.items()}
        # The Services that the routes of the input name.
        self._named = {
            (backend.namespace, backend.service)
            for document in survey.lab.inputs.references
            for backend in backends(document.object)
        }
        # The rules whose Service exists in the base, and all Services that its rules name.
        self._served_earlier: set[tuple[str, str]] = set()
        self._named_earlier: set[tuple[str, str]] = set()
        for document in survey.lab.base.references if survey.lab.base else ():
            for backend in backends(document.object):
                self._named_earlier.add((backend.namespace, backend.service))
                if (backend.namespace, backend.service) in survey.lab.base_services:
                    self._served_earlier.add((backend.route_name, backend.rule))

    async def run(self, backend: RouteBackend, origin: str) -> None:
        """Report a backend if it has a fault."""
        if "$" in str(backend.port):
            return  # A variable that is substituted when the route is deployed.
        name = printable(service_name(backend.namespace, backend.service))
        summary = printable(f"{backend.route_name} cannot reach {name}:{backend.port}")
        place = f"{backend.rule} ({origin})"
        cause, is_certain, guess = await self._fault(backend)
        if cause and is_certain:
            finding = ReachFinding(name, "route", summary, f"{cause}; {place} names it")
            self._faults.add(finding, guess=guess)
        elif cause:
            sentence = (
                f"{backend.route_name} sends to {name}:{backend.port} in {place}, but {cause}"
            )
            self._faults.remarks.add(printable(f"{sentence}."))

    async def _fault(self, backend: RouteBackend) -> _Fault:
        """Check that a backend exists, has pods, and admits its controller."""
        evidence = self._survey.lab.evidence
        service, port, lacks_port, confused = self._resolve(backend)
        if not service:
            return self._absence(backend)
        if lacks_port:
            # Some controllers also accept a target port, and they treat aliases differently.
            is_target = bool(confused) and backend.route["kind"] == "Ingress"
            is_tolerated = is_target or service["spec"].get("externalName")
            cause = printable(why_no_port(service, backend.port, backend.protocol))
            return _Fault(cause, is_certain=not is_tolerated)

        name = service_name(backend.namespace, backend.service)
        frontends = [each for each in self._survey.frontends.get(name, ()) if each.port == port]
        servers = []
        for frontend in frontends:
            servers += [(end, number) for end, number in frontend.backends if end and end.name]
        if servers:
            return await self._blockage(backend, servers, frontends[0].number)
        if frontends and any(map(_has_address, selected_pods(service, evidence))):
            return _Fault(await self._survey.why_failed([], frontends[0]))
        return _Fault()

    def _resolve(self, backend: RouteBackend) -> Resolution:
        evidence = self._survey.lab.evidence
        return resolve_backend(
            backend.service, backend.namespace, backend.port, evidence, backend.protocol
        )

    def _absence(self, backend: RouteBackend) -> _Fault:
        """Describe a Service that is not in the input, and may be deployed separately."""
        lab = self._survey.lab
        cause = why_missing(service_name(backend.namespace, backend.service), lab)
        is_removed = (backend.namespace, backend.service) in lab.base_services
        if is_removed or self._is_redirected(backend):
            return _Fault(cause)
        meant = similar_service(backend.service, backend.namespace, lab.input_evidence)
        if is_typo(backend.service, meant) and self._resolve(backend._replace(service=meant)).port:
            is_expected = self._lacks_route(meant, backend)
            if is_misspelling(backend.service, meant, is_expected=is_expected):
                return _Fault(cause)
            return _Fault(cause, guess="that Service may be deployed separately")
        return _Fault(f"that Service is not in the input: {as_clause(cause)}", is_certain=False)

    def _lacks_route(self, service: str, missing: RouteBackend) -> bool:
        """Return whether no route names a Service, and the input has all other backends."""
        evidence = self._survey.lab.evidence
        return (missing.namespace, service) not in self._named and all(
            evidence.get("Service", name, namespace)
            for namespace, name in self._named
            if namespace == missing.namespace and name != missing.service
        )

    def _is_redirected(self, backend: RouteBackend) -> bool:
        """Return whether a change has replaced a rule's existing Service with this backend."""
        return (backend.route_name, backend.rule) in self._served_earlier and (
            backend.namespace,
            backend.service,
        ) not in self._named_earlier

    async def _blockage(
        self, backend: RouteBackend, servers: Sequence[tuple[End, int]], service_port: int
    ) -> _Fault:
        """Explain why the controller reaches none of a backend's pods."""
        if is_for_mesh(backend.route):
            return _Fault()
        server, number = servers[0]
        groups = self._survey.groups
        controllers = []
        for name, template in self._templates.items():
            if name in groups and is_controller(template, backend.route):
                controllers.append(name)
        if any(name == server.name or self._reaches(name, servers) for name in controllers):
            return _Fault()
        if backend.route["kind"] == "Ingress":
            # Programs that only read Ingresses, such as external-dns, also have a class.
            controllers = [
                name
                for name in controllers
                if self._is_exposed(name) or has_proxy_image(self._templates[name])
            ]
        if controllers:
            cause = await self._faults.cause(self._survey, controllers[0], server.name, number)
            client = groups[controllers[0]][0]
            doubt = doubt_about_path(self._survey, client, [server], self._templates)
            return _Fault(f"its controller is {controllers[0]}, and {cause}", is_certain=not doubt)

        admitted = [key for key in groups if self._reaches(key, servers)]
        if any(self._is_plausible(key, backend.namespace) for key in admitted):
            return _Fault()
        guess = ""
        for key in admitted:
            is_neighbor = namespace_of(groups[key][0].pod or {}) == backend.namespace
            if key not in self._templates or not is_neighbor:
                cause = f"its pods admit only clients such as {key}, which may be no controller"
                return _Fault(cause, is_certain=False)
            if key != server.name and self._is_exposed(key):
                guess = f"its pods admit {key}, which is exposed and may be the controller"
        cause = "no pod outside the application, and no outside address, can reach its pods"
        if example := await self._example(backend, server, number, service_port):
            cause += f": {example}"
        return _Fault(cause, guess=guess)

    async def _example(
        self, backend: RouteBackend, server: End, number: int, service_port: int
    ) -> str:
        """Explain why a client that could be the controller is blocked; "" if there is none."""
        clients = []
        for key in self._survey.groups:
            if isinstance(key, str) and self._is_plausible(key, backend.namespace):
                clients.append(key)
        if not clients:
            return ""
        client, target = clients[0], server.name
        for key in clients:
            # A packet to the Service shows that a policy names its port instead of the pod's.
            if self._reaches(key, [(server, service_port)]):
                client, number = key, service_port
                target = service_name(backend.namespace, backend.service)
                break
        cause = await self._faults.cause(self._survey, client, target, number)
        return cause if client in self._templates else without_clauses_about(client, cause)

    def _is_exposed(self, workload: Key) -> bool:
        """Return whether a workload is behind a load balancer, an external IP or a node port."""
        for service, members in self._survey.table.members.items():
            if workload in members and any(
                each.is_for_outside for each in self._survey.frontends[service]
            ):
                return True
        return False

    def _is_plausible(self, key: Key, namespace: str) -> bool:
        """Return whether a client is the outside, a node, or a stand-in in another namespace."""
        end = self._survey.groups[key][0]
        if end.region or end.is_host:
            return True
        return key not in self._templates and namespace_of(end.pod or {}) != namespace

    def _reaches(self, key: Key, servers: Sequence[tuple[End, int]]) -> bool:
        """Return whether a client may reach one of some pods, other than from their own node."""
        is_host = self._survey.groups[key][0].is_host
        for server, number in servers:
            access = self._survey.table.pairs.get((key, server.name), BLOCKED)
            ports = access.for_all if is_host else access.for_some
            if (ports | access.unknown).has(number):
                return True
        return False


def without_clauses_about(stand_in: str, cause: str) -> str:
    """Remove from a cause the namespace and labels of a stand-in that is only an example."""
    first, *others = cause.split("; ")
    kept = [first]
    for part in others:
        if not part.startswith(f"{stand_in} "):
            kept.append(part)
        elif about_port := _ABOUT_PORT.search(part):
            kept.append(about_port[0])
    return "; ".join(kept)


def _has_address(pod: Object) -> bool:
    return bool(pod.get("status", {}).get("podIP"))
