"""Looks up what is behind an address: its owner, its endpoints, and the state of cluster DNS."""

from __future__ import annotations

import contextlib
from http import HTTPStatus
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.cluster.client.status import addresses_of, machines_of
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.views.objects import (
    SERVICE_NAME,
    endpoints_of,
    entries_in,
    external_addresses,
    ports_of,
)
from podwire.diagnosis.gather import list_if_defined, versions_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.kube.client.resource import DEPLOYMENTS, ENDPOINTSLICES, PODS, SERVICES
from podwire.emulator.kube.gateway.kinds import GATEWAYS, ROUTES
from podwire.emulator.kube.gateway.references import INPUTS, GatewaySnapshot
from podwire.emulator.userland.ingress.core.rules import service_of_upstream

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Object
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient


class Endpoints(NamedTuple):
    """The number of pods among which an address's Service chooses, and their nodes.

    ``servers`` are their addresses and ports, if every client in the cluster can be sent to each.
    """

    total: int = 0
    nodes: frozenset[str] = frozenset()
    servers: tuple[tuple[str, int], ...] = ()
    has_affinity: bool = False


class Directory:
    """Reads single facts from the API while a trace probes, before it gathers the evidence."""

    def __init__(self, api: RestClient, status: ClusterStatus) -> None:
        self._api = api
        self._status = status
        # A stopped node is still a node, and the trace reports why it does not respond.
        stopped = [node for node in status.get("stopped", ()) if node.get("ip")]
        self._machines = addresses_of({**status, "nodes": [*status["nodes"], *stopped]})

    def machine(self, name: str) -> str:
        """Return the machine of a Node, which Kubernetes may call by its address."""
        if not name:
            return name
        for machine in machines_of(self._status):
            if machine.get("node_name") == name:
                return machine["name"]
        return name

    async def _get(self, resource: Resource, name: str, namespace: str) -> Object | None:
        """Read an object; return None if it does not exist."""
        try:
            return dict(await self._api.get(resource, namespace, name))
        except ApiError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    async def _list_if_defined(self, kind: Resource) -> Sequence[Object]:
        listed = await list_if_defined(self._api, kind)
        return listed.items if listed else ()

    # Ingresses and Gateways

    async def gateway_snapshot(self) -> GatewaySnapshot:
        """Read the objects that decide how Gateways route; only two lists if there are none."""
        objects: dict[Resource, Sequence[Object]] = {}
        for kind in (GATEWAYS, ROUTES):
            objects[kind] = await self._list_if_defined(kind)
        if any(objects.values()):
            for kind in INPUTS:
                if kind not in objects:
                    objects[kind] = await self._list_if_defined(kind)
        return GatewaySnapshot(lambda kind: objects.get(kind, ()))

    async def service_of(self, upstream: str) -> tuple[str, str]:
        """Return the name and namespace of the Service for an Ingress controller's upstream."""
        with contextlib.suppress(PodwireError, OSError):
            return service_of_upstream(upstream, (await self._api.list(SERVICES)).items)
        return upstream, ""

    # Endpoints

    async def pods_at(self, address: str) -> list[Object]:
        """Return the pods that have an address."""
        # The API selects only by the primary address.
        is_dual_stack = len(versions_of(self._status)) > 1
        selector = "" if is_dual_stack else f"status.podIP={address}"
        listed = await self._api.list(PODS, field_selector=selector)
        return [pod for pod in listed.items if address in pod_ips(pod)]

    async def owner_of(self, address: str) -> tuple[str, str, str]:
        """Return the kind, name and namespace of the Service or pod with an address, or ""s."""
        for service in (await self._api.list(SERVICES)).items:
            if address in cluster_ips(service["spec"]):
                return SERVICES.kind, name_of(service), namespace_of(service)
        for pod in await self.pods_at(address):
            if not pod["spec"].get("hostNetwork") and not is_finished(pod):
                return PODS.kind, name_of(pod), namespace_of(pod)
        return "", "", ""

    async def endpoints(self, address: str, port: int) -> Endpoints:
        """Return the endpoints behind a Service's address or node port, or the node of a pod."""
        with contextlib.suppress(PodwireError, OSError):
            if frontend := await self._service_port_at(address, port):
                return await self._behind(*frontend, address)
            pods = await self.pods_at(address)
            nodes = {self.machine(pod["spec"].get("nodeName") or "") for pod in pods}
            return Endpoints(total=0, nodes=frozenset(nodes))
        return Endpoints()

    async def _service_port_at(self, address: str, number: int) -> tuple[Object, Object] | None:
        """Return the Service that is at an address and port number, and that port of it."""
        is_machine = self._is_machine_address(address)
        for service in (await self._api.list(SERVICES)).items:
            is_own = address in (*cluster_ips(service["spec"]), *external_addresses(service))
            for port in ports_of(service):
                if is_own and port["port"] == number:
                    return service, port
                if is_machine and port.get("nodePort") == number:
                    return service, port
        return None

    def _is_machine_address(self, address: str) -> bool:
        for machine in machines_of(self._status):
            if address in (machine["ip"], *self._machines[machine["name"]]):
                return True
        return False

    async def _behind(self, service: Object, port: Object, address: str) -> Endpoints:
        """Return the endpoints of a Service's port, for a client that uses this address."""
        spec = service["spec"]
        slices = await self._slices(service, version_of(address))
        endpoints = endpoints_of(service, port, slices)
        # Topology hints restrict an endpoint to some clients.
        has_hints = any("hints" in entry for entry in entries_in(slices.all("EndpointSlice")))
        is_topological = spec.get("internalTrafficPolicy") == "Local" or has_hints
        servers = []
        if address in cluster_ips(spec) and not is_topological:
            servers = [(endpoint.ip, endpoint.port) for endpoint in endpoints if endpoint.port]
        return Endpoints(
            total=len({endpoint.ip for endpoint in endpoints}),
            nodes=frozenset(self.machine(endpoint.node) for endpoint in endpoints),
            servers=tuple(dict.fromkeys(servers)),
            has_affinity=spec.get("sessionAffinity") == "ClientIP",
        )

    async def _slices(self, service: Object, version: int) -> Evidence:
        """Read a Service's EndpointSlices of one IP version."""
        selector = f"{SERVICE_NAME}={name_of(service)}"
        listed = await self._api.list(
            ENDPOINTSLICES, namespace_of(service), label_selector=selector
        )
        slices = [obj for obj in listed.items if obj.get("addressType") == f"IPv{version}"]
        return Evidence(objects={"EndpointSlice": slices})

    # Cluster DNS

    async def has_dns(self) -> bool:
        """Return whether cluster DNS is installed, even if only in part."""
        service = await self._get(SERVICES, "kube-dns", "kube-system")
        return bool(service or await self._get(DEPLOYMENTS, "coredns", "kube-system"))

    async def is_dns_starting(self) -> bool:
        """Return whether cluster DNS is in its first rollout, which follows the cluster's start."""
        with contextlib.suppress(PodwireError, OSError):
            deployment = await self._get(DEPLOYMENTS, "coredns", "kube-system")
            if deployment is not None and deployment["metadata"].get("generation") == 1:
                conditions = deployment.get("status", {}).get("conditions") or ()
                reasons = [condition.get("reason") for condition in conditions]
                return "NewReplicaSetAvailable" not in reasons
        return False


def cluster_ips(spec: Object) -> Sequence[str]:
    """Return the ClusterIPs of a Service; earlier eras have only the field ``clusterIP``."""
    return spec.get("clusterIPs") or (spec.get("clusterIP") or "",)
