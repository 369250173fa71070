"""Takes kube-proxy's random choice of an endpoint out of the verdict on a fault.

With a fault on one of two replicas, a request reaches the other one half of the time, and the test
must not fail for that.  So a new connection to a Service counts for all of its endpoints.

Conversely, a DNS lookup that happens to pass a misplaced fault must not hide the miss.  So a lookup
counts only if the fault is about DNS, or affects every DNS pod.  If the fault affects only some, it
may have stopped the lookup, which then stands for the connection that would have followed.
Everything here is pure.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.faults.endpoints import Endpoints, ports_of
from podwire.cluster.faults.traffic import End, Path
from podwire.emulator.host.control.fault_tallies import DNS_PORT
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.faults import Impairment, machine

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.cluster.faults.endpoints import Service
    from podwire.cluster.faults.traffic import Traffic
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

_CLUSTER_DNS: Final = "kube-system/kube-dns"


class Choices:
    """The paths that were ``taken`` and count, and the ``alternatives`` that chance has left out.

    Without ``endpoints``, no lookup counts and there are no alternatives.
    """

    def __init__(
        self, traffic: Traffic, endpoints: Endpoints | None, status: ClusterStatus
    ) -> None:
        self._traffic = traffic
        self._fault = traffic.fault
        self._endpoints = endpoints or Endpoints()
        self._machines = {each.get("node_name"): each["name"] for each in status["nodes"]}
        self.taken = [each for each in traffic.paths if not each.is_dns]
        self.alternatives: list[Path] = []
        # Whether the fault affects only some of the DNS pods that a client has used.
        self.has_ignored_lookups = False
        if endpoints is None:
            return
        for path in traffic.paths:
            dialed = traffic.as_dialed(path)
            service = self._service_of(dialed)
            if path.is_dns and service is not None and key_of(service) == _CLUSTER_DNS:
                self._add_lookup(dialed, service)
                continue
            if path.is_dns and not self._is_reply_of_cluster_dns(path):
                self.taken.append(path)
            if path.flow["is_new"] and service is not None:
                self.alternatives += self._to_endpoints(dialed, service)

    def _service_of(self, path: Path) -> Service | None:
        is_node = bool(path.server.machine and not path.server.pod)
        return self._endpoints.dialed(
            path.flow["dialed"], path.flow["dialed_port"], is_node=is_node
        )

    def _is_reply_of_cluster_dns(self, path: Path) -> bool:
        return path.flow["is_reply"] and path.server.pod.startswith("kube-system/")

    def _add_lookup(self, lookup: Path, service: Service) -> None:
        paths = [*self._to_endpoints(lookup, service)]
        affected = [*filter(self._is_affected, paths)]
        is_named = self._fault.impairment.port == DNS_PORT or any(
            self._endpoints.matching(self._fault.targets, each.server.pod) for each in paths
        )
        if is_named or len(affected) == len(paths):
            self.taken += paths or [lookup]
        elif affected:
            self.has_ignored_lookups = True
            self.alternatives += self._after(lookup)

    def _is_affected(self, path: Path) -> bool:
        """Return whether a path passes the place of the fault."""
        is_watch = self._fault.impairment == Impairment()
        if is_watch and not self._traffic.named.isdisjoint(path.machines):
            return True
        return path.forward or path.backward or self._traffic.is_relayed(path)

    def _after(self, lookup: Path) -> Iterator[Path]:
        """Yield the paths that a connection to the name in a lookup could take."""
        if not (hostname := lookup.flow["hostname"]):
            return
        flow = lookup.flow.copy()
        flow["protocol"], flow["dialed_port"] = "TCP", 0
        flow["port"] = self._fault.impairment.port
        connection = lookup._replace(flow=flow)
        if (service := self._endpoints.named(hostname)) is None:
            yield self._redirected(connection, End("", "", ""))  # outside the cluster
            return
        paths = [*self._to_endpoints(connection, service)]
        # A name that begins with a pod's name leads only to that pod.
        own = f"/{hostname.partition('.')[0]}"
        yield from [each for each in paths if each.server.pod.endswith(own)] or paths

    def _to_endpoints(self, path: Path, service: Service) -> Iterator[Path]:
        """Yield a path to each endpoint of a Service; the dialed port 0 stands for all ports."""
        policy, dialed = "internalTrafficPolicy", path.flow["dialed_port"]
        if path.server.machine and not path.server.pod:  # that node chooses, and masquerades
            path, policy, dialed = path._replace(client=path.server), "externalTrafficPolicy", 0
        for pod in self._endpoints.of(service):
            name = self._machines.get(pod["spec"].get("nodeName"), "")
            if service["spec"].get(policy) == "Local" and name != path.client.machine:
                continue
            server = End(pod["status"]["podIP"], name, key_of(pod))
            for port, target in ports_of(service, pod):
                if dialed in (0, port):
                    flow = path.flow.copy()
                    flow["server"], flow["port"], flow["dialed_port"] = server.address, target, port
                    yield self._redirected(path._replace(flow=flow), server)

    def _redirected(self, path: Path, server: End) -> Path:
        fault = self._fault
        one, other = (
            machine(end.machine) | self._endpoints.matching(fault.targets, end.pod)
            for end in (path.client, server)
        )
        if fault.involves_pods and not fault.far:  # it separates its pods from each other too
            forward = fault.affects(one, frozenset()) or fault.affects(frozenset(), other)
            backward = fault.affects(other, frozenset()) or fault.affects(frozenset(), one)
        else:
            forward, backward = fault.affects(one, other), fault.affects(other, one)
        return Path(path.flow, path.client, server, forward, backward)
