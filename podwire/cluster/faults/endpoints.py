"""Finds the pods among which kube-proxy chooses for a Service.  Everything here is pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.node_base.core.fault_state import matches
from podwire.cluster.faults.disruptions import has_ended
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.faults import SERVICE, Target

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.cluster.faults.disruptions import Pod

    Service = Mapping[str, Any]


class Endpoints(NamedTuple):
    """The Services and pods of a cluster."""

    services: Sequence[Service] = ()
    pods: Sequence[Pod] = ()

    def dialed(self, address: str, port: int, *, is_node: bool) -> Service | None:
        """Return the Service that has an address, or the port if the address is a node's."""
        for service in self.services:
            spec, ingress = service["spec"], dig(service, "status", "loadBalancer", "ingress") or ()
            addresses = [*(spec.get("clusterIPs") or ()), *(spec.get("externalIPs") or ())]
            addresses += [each.get("ip") for each in ingress]
            node_ports = [each.get("nodePort") for each in spec.get("ports") or ()]
            if address in addresses or (is_node and port in node_ports):
                return service
        return None

    def named(self, hostname: str) -> Service | None:
        """Return the Service that a query is for; a resolver may have added a search domain."""
        labels = hostname.split(".")
        keys = {key_of(each): each for each in self.services}
        # The first label can be that of a pod.
        readings = (f"{space}/{labels[at]}" for at in (0, 1) for space in labels[at + 1 :])
        return next((keys[each] for each in readings if each in keys), None)

    def of(self, service: Service) -> list[Pod]:
        """Return the pods that may have been endpoints of a Service during a fault."""
        target = Target(SERVICE, name_of(service), service["metadata"]["namespace"])
        return [
            pod
            for pod in self.pods
            if matches(target, pod, lambda _: service["spec"].get("selector"))
            and dig(pod, "status", "podIP")
            and not has_ended(pod)
        ]

    def matching(self, targets: Iterable[Target], key: str) -> frozenset[Target]:
        """Return those of the targets that include the pod with a key, which may be gone."""
        namespace, _, name = key.partition("/")
        gone = {"metadata": {"namespace": namespace, "name": name}}
        pod = next((each for each in self.pods if key_of(each) == key), gone)
        return frozenset(each for each in targets if matches(each, pod, self._selector_of))

    def _selector_of(self, target: Target) -> Mapping[str, str] | None:
        key = f"{target.namespace}/{target.name}"
        found = (each["spec"].get("selector") for each in self.services if key_of(each) == key)
        return next(found, None)


def ports_of(service: Service, pod: Pod) -> list[tuple[int, int]]:
    """Return each port of a Service with its port in a pod."""
    containers = pod["spec"]["containers"]
    named = {
        p.get("name"): p["containerPort"] for each in containers for p in each.get("ports", ())
    }
    ports = service["spec"].get("ports") or ()
    targets = ((each["port"], each.get("targetPort", each["port"])) for each in ports)
    return [(port, to if isinstance(to, int) else named.get(to, 0)) for port, to in targets]
