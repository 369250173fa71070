"""Builders for the direct tests of the diagnosis of Services, DNS and policies.

They extend ``evidence.py`` with running pods, probes, and the findings that a test expects.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.model.attempt import Attempt, Client, Destination, Exchange
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.kube.client.announcements import ANNOUNCED
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.topology import Segment
from tests.support.diagnosis import evidence as build

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.net.topology import Topology
    from tests.support.diagnosis.evidence import Fields

NODE_0_IP, NODE_1_IP = build.node_ip("node-0"), build.node_ip("node-1")
# The address that ``build.service`` gives a Service by default.
CLUSTER_IP = "10.96.0.20"
# The pod "client" on node-0, and a machine outside the cluster.
POD_CLIENT = Client("pod/client", "node-0", "10.244.0.9", "client")
OUTSIDE_CLIENT = Client("laptop", "laptop", build.node_ip("laptop"))
DELETED = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
HTTPS_BACKEND = {"nginx.ingress.kubernetes.io/backend-protocol": "HTTPS"}
# The ``node_state`` of a cluster whose load balancers are announced by ARP.
SPEAKERS = {"balancer": {"pools": ["172.18.0.200/29"], "mode": "layer2", "is_delegated": False}}


# The cluster.


def cluster_with(
    *objects: Fields,
    listening: Mapping[str, Sequence[int | Fields]] | None = None,
    node_state: Fields | None = None,
    **fields: Any,
) -> Evidence:
    """Return node-0, node-1 and the external machine "laptop", with a namespace for each pod.

    ``listening`` has the listeners of pods and machines by name; a number is a TCP port.
    ``node_state`` has fields of both nodes' states, and other keywords are those of ``Evidence``.
    """

    def listeners(name: str) -> list[Fields]:
        given = (listening or {}).get(name, ())
        return [build.listener(entry) if isinstance(entry, int) else entry for entry in given]

    states = []
    for name in ("node-0", "node-1"):
        namespaces = []
        for obj in objects:
            if obj["kind"] != "Pod" or obj["spec"].get("nodeName") != name:
                continue
            if obj["status"]["podIP"] and not obj["spec"].get("hostNetwork"):
                own = listeners(obj["metadata"]["name"])
                namespaces.append(build.pod_namespace(obj, listeners=own))
        root = {"listeners": listeners(name)}
        states.append(build.node(name, root=root, pods=namespaces, **node_state or {}))
    laptop = build.node("laptop", root={"listeners": listeners("laptop")})
    return build.cluster(*states, laptop, objects=objects, **{"topology": flat()} | fields)


def flat(*machines: Any, **fields: Any) -> Topology:
    """Return the topology of ``cluster_with``, with further or replaced machines."""
    laptop = build.machine("laptop", "client")
    return build.topology("node-0", "node-1", laptop, *machines, **fields)


def routed(*machines: Any) -> Topology:
    """Return that topology with a second segment, which makes it a routed network."""
    topology = flat(*machines)
    uplink = Segment("uplink", (Prefix.parse_any("172.19.0.0/24"),))
    return replace(topology, segments=(*topology.segments, uplink))


def dual_stack(evidence: Evidence, version: int = 4) -> Evidence:
    """Return a cluster with both IP versions, as one of them sees it."""
    ranges = {4: (build.POD_CIDR, build.SERVICE_CIDR), 6: ("fd00:244::/56", "fd00:96::/112")}
    return replace(evidence, ranges=ranges).of_version(version)


# The API's objects.


def web_pod(number: int = 1, **fields: Any) -> Fields:
    """Return the pod web-N with ``app=web`` and the address 10.244.1.N, on node-1."""
    defaults = {"node": "node-1", "ip": f"10.244.1.{number}", "labels": {"app": "web"}}
    return build.pod(f"web-{number}", **defaults | fields)


def client_pod(**fields: Any) -> Fields:
    """Return the pod of ``POD_CLIENT``."""
    return build.pod("client", ip=POD_CLIENT.ip, **fields)


def slice_of(*pods: Fields, service: str = "web", **fields: Any) -> Fields:
    """Return an EndpointSlice in which these pods are ready."""
    return build.endpoint_slice(service, map(build.endpoint, pods), **fields)


def port(number: int, target: int | str = 0, protocol: str = "TCP", **fields: Any) -> Fields:
    """Return a port of a Service; its targetPort defaults to its number."""
    return {"port": number, "targetPort": target or number, "protocol": protocol, **fields}


def workload(
    name: str = "web",
    kind: str = "Deployment",
    *,
    labels: dict[str, str] | None = None,
    namespace: str = "default",
    status: Fields | None = None,
    command: Sequence[str] = (),
    **spec: Any,
) -> Fields:
    """Return a workload whose pods have ``labels``, by default ``app=NAME``."""
    labels = labels or {"app": name}
    containers = [{"name": "main", "command": [*command]}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"selector": {"matchLabels": labels}, "template": template, **spec}
    if kind == "CronJob":
        spec = {"jobTemplate": {"spec": {"template": template}}}
    return build.api_object(kind, name, namespace, spec=spec, status=status)


def event(obj: Fields, reason: str, message: str, container: str = "", **fields: Any) -> Fields:
    """Return an Event about an object, or about one container of a pod."""
    involved = {"uid": obj["metadata"]["uid"]}
    if container:
        involved["fieldPath"] = f"spec.containers{{{container}}}"
    return build.api_object(
        "Event", reason.lower(), involvedObject=involved, reason=reason, message=message, **fields
    )


def ingress(
    name: str = "shop",
    *,
    host: str = "shop.test",
    path: str = "/",
    path_type: str = "Prefix",
    backend: str = "web",
    backend_port: int | str = 80,
    annotations: dict[str, str] | None = None,
    created: str = "2026-01-01T00:00:00Z",
    of_class: str = "nginx",
    address: str = "",
) -> Fields:
    """Return an Ingress with one path."""
    key = "number" if isinstance(backend_port, int) else "name"
    target = {"service": {"name": backend, "port": {key: backend_port}}}
    paths = [{"path": path, "pathType": path_type, "backend": target}]
    spec: Fields = {"rules": [{"host": host, "http": {"paths": paths}}]}
    if of_class:
        spec["ingressClassName"] = of_class
    return build.api_object(
        "Ingress",
        name,
        metadata={"annotations": annotations or {}, "creationTimestamp": created},
        spec=spec,
        status=balanced_at(address) if address else {},
    )


def ingress_class(name: str = "nginx", controller: str = "k8s.io/ingress-nginx") -> Fields:
    return build.api_object("IngressClass", name, "", spec={"controller": controller})


def controller_pod(*flags: str) -> Fields:
    """Return the pod "proxy" of ingress-nginx, at 10.244.0.7."""
    container = {"name": "main", "args": ["/nginx-ingress-controller", *flags]}
    return build.pod("proxy", ip="10.244.0.7", spec={"containers": [container]})


def balanced_at(ip: str) -> Fields:
    """Return the status of a Service or an Ingress that has a load balancer address."""
    return {"loadBalancer": {"ingress": [{"ip": ip}]}}


def unannounced_service(**condition: str) -> Fields:
    """Return the Service "web" at 172.18.0.200, which no node announces."""
    defaults = {"type": ANNOUNCED, "status": "False", "reason": "NoNodes", "message": "no node"}
    status = {**balanced_at("172.18.0.200"), "conditions": [defaults | condition]}
    return build.service("web", type="LoadBalancer", status=status)


# Probes.


def step(event: str = "sent", node: str = "node-0", **fields: Any) -> Fields:
    """Return a ``Step`` of a request in a machine's root namespace."""
    return {
        "node": node,
        "netns": "root",
        "stage": event,
        "event": event,
        "detail": "",
        "direction": "request",
        "header": header(POD_CLIENT.ip, CLUSTER_IP),
        "outer": None,
        "reason": "",
        "origin": "",
        "rule": None,
        "route": None,
        "next_hops": [],
        "in_device": "",
        "floods": False,
        "is_copy": False,
        **fields,
    }


def header(src: str, dst: str, dport: int = 80) -> Fields:
    return {"src": src, "dst": dst, "sport": 40000, "dport": dport}


def rule(owner: str = "daemon", text: str = "-j DROP", **fields: Any) -> Fields:
    """Return a ``MatchedRule``: the first one of the chain FORWARD."""
    place = {"table": "filter", "chain": "FORWARD", "number": 1}
    return {**place, "text": text, "owner": owner, **fields}


def probe(
    address: str = CLUSTER_IP,
    number: int = 80,
    result: Any = "timeout",
    *steps: Any,
    to: tuple[str, int] | None = None,
    protocol: Any = "tcp",
    purpose: Any = "connect",
    **fields: Any,
) -> Exchange:
    """Return an exchange; ``to`` is its receiver if NAT has changed that."""
    endpoint, endpoint_port = to or (address, number)
    return Exchange(
        purpose, protocol, address, number, result, "", steps, endpoint, endpoint_port, **fields
    )


def attempt(
    *exchanges: Exchange,
    client: Client = POD_CLIENT,
    host: str = "",
    target: str = "",
    path: str = "",
    **fields: Any,
) -> Attempt:
    """Return an attempt; ``target`` is an object such as ``Service/web``.

    ``host`` defaults to the address of the first exchange.
    """
    host = host or (exchanges[0].address if exchanges else "")
    destination = Destination(host, host, 80, "tcp", path=path)
    if target:
        kind, name, namespace = about(target)
        destination = destination._replace(kind=kind, name=name, namespace=namespace)
    return Attempt(client, destination, exchanges=exchanges, **fields)


# Expected results.


def about(text: str) -> Subject:
    """Return the subject ``KIND/NAME`` or ``KIND/NAMESPACE/NAME``."""
    kind, *rest = text.split("/")
    if len(rest) == 2:
        return Subject(kind, rest[1], rest[0])
    has_namespace = kind not in ("Node", "Address", "Name", "Machine", "GlobalNetworkPolicy")
    return Subject(kind, rest[0], "default" if has_namespace else "")


def finding(
    kind: str,
    subject: str,
    cause: str,
    remedy: str,
    depth: Depth = Depth.SERVICE,
    *,
    so: str = "",
    **fields: Any,
) -> Finding:
    """Return an expected finding; ``so`` is the consequence that follows its cause."""
    if so:
        fields |= {"problem": cause, "consequence": so}
        cause = f"{cause}, so {so}"
    return Finding(FindingKind(kind), depth, cause, remedy, about(subject), **fields)


def kind_of(result: Finding | None) -> str | None:
    return result.kind if result else None


def compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def patch_command(resource: str, pointer: str, value: Any) -> str:
    """Return the command that sets a field of an object, such as ``service/web``."""
    operations = compact([{"op": "add", "path": pointer, "value": value}])
    return f"kubectl patch {resource} --type=json -p '{operations}'"
