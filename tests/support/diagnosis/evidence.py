"""Builds ``Evidence`` by hand, for the direct tests of ``diagnosis/core``.

Each builder returns a healthy value, and its keyword arguments replace or add fields::

    web = pod("web", node="node-1", ip="10.244.1.5", labels={"app": "web"})
    evidence = cluster(
        node("node-0", mismatches=[mismatch("route", "10.244.1.0/24", peer="node-1")]),
        node("node-1", pods=[pod_namespace(web, listeners=[listener(80)])]),
        objects=[web, service("web"), endpoint_slice("web", [endpoint(web)])],
    )

``node-N`` has the address 172.18.0.(10 + N) and the pod subnet 10.244.N.0/24.  The gateway is
172.18.0.1, the API server 172.18.0.2 and etcd 172.18.0.3.  Services are in 10.96.0.0/16.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.net.addr import Prefix, parse_ip
from podwire.emulator.net.topology import Address, Interface, Machine, Segment, Topology, mac_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

Fields = dict[str, Any]

GATEWAY_IP = "172.18.0.1"
API_SERVER_IP = "172.18.0.2"
ETCD_IP = "172.18.0.3"
POD_CIDR = "10.244.0.0/16"
SERVICE_CIDR = "10.96.0.0/16"
SEGMENT = "nodes"


def _number(name: str) -> int:
    """Return the N of ``node-N``; 90 for a name without a number."""
    suffix = name.rpartition("-")[2]
    return int(suffix) if suffix.isdigit() else 90


def node_ip(name: str) -> str:
    return f"172.18.0.{10 + _number(name)}"


def pod_subnet(name: str) -> str:
    return f"10.244.{_number(name)}.0/24"


# The state of a node; see ``host/control/node_state.py``.


def device(name: str = "eth0", *addresses: str, **fields: Any) -> Fields:
    """Return a ``Device`` that is up; ``addresses`` have their prefix lengths."""
    return {
        "name": name,
        "kind": "underlay",
        "up": True,
        "carrier": True,
        "mac": "02:42:00:00:00:01",
        "mtu": 1500,
        "addresses": [*addresses],
        "master": "",
        "hairpin": False,
        "index": 2,
        "peer_index": 0,
        "qdisc_effect": "",
        "qdisc_impairs": False,
        "qdisc_loses": False,
        "vni": 0,
        "port": 0,
        "rx_packets": 0,
        "rx_bytes": 0,
        "rx_dropped": 0,
        "tx_packets": 0,
        "tx_bytes": 0,
        "tx_dropped": 0,
        **fields,
    }


def route(dst: str, via: str = "", device: str = "eth0", **fields: Any) -> Fields:
    defaults = {"type": "unicast", "protocol": "boot", "table": "main"}
    return {"dst": dst, "via": via, "device": device, **defaults, **fields}


def listener(port: int, protocol: str = "tcp", address: str = "0.0.0.0", **fields: Any) -> Fields:
    return {"protocol": protocol, "address": address, "port": port, "v6only": False, **fields}


def namespace(name: str = "root", **fields: Any) -> Fields:
    """Return an empty ``NamespaceState``."""
    return {
        "name": name,
        "devices": [],
        "routes": [],
        "neighbours": [],
        "fdb": [],
        "listeners": [],
        "redirects": False,
        "has_user_rules": False,
        "drops": {},
        "sysctls": {},
        "conntrack_count": 0,
        "conntrack_max": 65536,
        "anomalies": [],
        "filtered": [],
        "assigned": [],
        "deviations": [],
        **fields,
    }


def pod_namespace(pod: Fields, **fields: Any) -> Fields:
    """Return the network namespace ``cni-NAME`` of a pod that ``pod`` has built."""
    ip = pod["status"]["podIP"]
    defaults = {
        "devices": [device("eth0", f"{ip}/24", kind="veth")],
        "routes": [route("0.0.0.0/0", via=f"{ip.rpartition('.')[0]}.1")],
        "assigned": [ip],
    }
    return namespace(f"cni-{pod['metadata']['name']}", **defaults | fields)


def session(peer: str, **fields: Any) -> Fields:
    """Return a BGP ``Session`` of BIRD that is up."""
    return {
        "daemon": "bird",
        "protocol": "BGP",
        "peer": peer,
        "address": node_ip(peer),
        "up": True,
        "state": "Established",
        "error": "",
        "timer": "",
        "expires_in_s": 0.0,
        "silent_for_s": 0.0,
        **fields,
    }


def mismatch(kind: str, subject: str, **fields: Any) -> Fields:
    """Return a ``Mismatch``: something that flannel wants, and that is missing."""
    empty = dict.fromkeys(("peer", "wanted", "found", "repair", "aspect", "pod", "reason"), "")
    empty |= dict.fromkeys(("device", "table", "affects", "diverted", "table_route"), "")
    return {"daemon": "flannel", "kind": kind, "subject": subject, **empty, **fields}


def daemon_fault(daemon: str, state: str = "stopped", delay_s: float = 0.0) -> Fields:
    return {
        "daemon": daemon,
        "state": state,
        "delay_s": delay_s,
        "failure": "",
        "has_last_words": False,
    }


def misconfigured(kind: str, cause: str, remedy: str, **fields: Any) -> Fields:
    """Return a ``Misconfigured`` setting of the whole pod network, without commands."""
    return {
        "kind": kind,
        "cause": cause,
        "remedy": remedy,
        "peers": [],
        "is_local": False,
        "needs_failed_session": False,
        "command": [],
        "restart": [],
        "further_commands": [],
        "unless_routed_to": "",
        **fields,
    }


def system_pod(namespace: str, name: str, *daemons: str, **fields: Any) -> Fields:
    """Return the ``SystemPodState`` of a built-in DaemonSet, of which node-0 has started no pod."""
    return {
        "namespace": namespace,
        "name": name,
        "daemons": [*daemons],
        "node": "node-0",
        "pod": "",
        "restart": [],
        "unapplied": [],
        "config_map": "",
        "read": {},
        "ignored": [],
        "overruled": [],
        "failure": None,
        "create": [],
        "manifest": "",
        "is_awaited": False,
        "alternatives": [],
        "launcher": "up",
        **fields,
    }


def node_history(now: float, **fields: Any) -> Fields:
    """Return a ``NodeHistory`` in which nothing has happened."""
    return {
        "now": now,
        "drops": [],
        "probed": [],
        "unanswered": [],
        "lapses": [],
        "containers": [],
        "faulty_until": 0.0,
        "changes": [],
        **fields,
    }


def impaired_link(*peers: str, effect: str = "is cut", loss: float = 100, **fields: Any) -> Fields:
    return {"peers": [*peers], "effect": effect, "loss": loss, "delays": False, **fields}


def node(
    name: str, *, root: Fields | None = None, pods: Iterable[Fields] = (), **fields: Any
) -> Fields:
    """Return a ``NodeState``.

    ``root`` has fields of its root namespace, and ``pods`` are its other namespaces.
    """
    root_defaults = {
        "devices": [device("eth0", f"{node_ip(name)}/24")],
        "routes": [route("0.0.0.0/0", via=GATEWAY_IP), route("172.18.0.0/24", protocol="kernel")],
        "assigned": [node_ip(name)],
    }
    return {
        "name": name,
        "namespaces": [namespace("root", **root_defaults | (root or {})), *pods],
        "sessions": [],
        "session_counts": {},
        "mismatches": [],
        "subnets": [pod_subnet(name)],
        "tunnels": [],
        "blocked": [],
        "versions": {},
        "daemons": {},
        "proxy": {"mode": "iptables", "version": 0, "ports": []},
        "detours": {},
        "detour_reasons": {},
        "link_problems": {},
        "address_routing": None,
        "member_list": None,
        "daemon_faults": [],
        "links": [],
        "misconfigurations": [],
        "system_pods": [],
        "pod_ranges": [],
        "servers": [],
        "shared_settings": [],
        "balancer": {"pools": [], "mode": "layer2", "is_delegated": False},
        "enforces_policies": False,
        "dns_port": {"loss": 0.0, "delay_s": 0.0},
        "resolvers": [],
        "cluster_domain": "",
        "cni_error": None,
        "missing_cni_file": None,
        "foreign_cni": None,
        "missing_name_server": "",
        "pod_names": {},
        "history": None,
        **fields,
    }


# The topology.


def interface(address: str, name: str = "eth0", segment: str = SEGMENT) -> Interface:
    """Return an interface; ``address`` has its prefix length."""
    parsed = Address.parse(address)
    return Interface(name, mac_of(parsed.ip), 1500, (parsed,), segment)


def machine(name: str, kind: Any = "node", ip: str = "", **fields: Any) -> Machine:
    """Return a running machine on the nodes' segment."""
    defaults = {
        "interfaces": (interface(f"{ip or node_ip(name)}/24"),),
        "gateways": () if kind == "gateway" else (parse_ip(GATEWAY_IP),),
    }
    return Machine(name, kind, **defaults | fields)


def topology(*machines: str | Machine, **fields: Any) -> Topology:
    """Return one segment with the gateway, the two servers and these machines.

    A string stands for a running node.  A ``Machine`` replaces a server of the same name.
    """
    by_name = {
        "gateway": machine("gateway", "gateway", GATEWAY_IP),
        "controlplane": machine("controlplane", "server", API_SERVER_IP),
        "etcd": machine("etcd", "server", ETCD_IP),
    }
    for given in machines:
        built = machine(given) if isinstance(given, str) else given
        by_name[built.name] = built
    segments = (Segment(SEGMENT, (Prefix.parse_any("172.18.0.0/24"),)),)
    return Topology(tuple(by_name.values()), **{"segments": segments} | fields)


# The API's objects.


def api_object(
    kind: str,
    name: str,
    namespace: str = "default",
    *,
    labels: dict[str, str] | None = None,
    metadata: Fields | None = None,
    **fields: Any,
) -> Fields:
    """Return an object; ``kind`` is its key in ``Evidence.objects``."""
    own: Fields = {"name": name, "uid": f"{kind}/{namespace}/{name}", "labels": labels or {}}
    if namespace:
        own["namespace"] = namespace
    return {"kind": kind, "metadata": own | (metadata or {}), **fields}


def node_object(name: str, *, ready: bool = True, **fields: Any) -> Fields:
    defaults = {
        "spec": {"podCIDR": pod_subnet(name)},
        "status": {
            "addresses": [{"type": "InternalIP", "address": node_ip(name)}],
            "conditions": [{"type": "Ready", "status": str(ready)}],
        },
    }
    return api_object("Node", name, "", **defaults | fields)


def pod(
    name: str,
    *,
    node: str = "node-0",
    ip: str = "10.244.0.5",
    namespace: str = "default",
    labels: dict[str, str] | None = None,
    ready: bool = True,
    ports: Sequence[Fields] = (),
    metadata: Fields | None = None,
    spec: Fields | None = None,
    status: Fields | None = None,
) -> Fields:
    """Return a running pod with the container "main"; its labels default to ``app=NAME``."""
    container = {"name": "main", "image": "nginx", "ports": [*ports]}
    container_status = {"name": "main", "ready": ready, "restartCount": 0, "state": {"running": {}}}
    default_status = {
        "phase": "Running",
        "hostIP": node_ip(node),
        "podIP": ip,
        "podIPs": [{"ip": ip}] if ip else [],
        "conditions": [{"type": "Ready", "status": str(ready)}],
        "containerStatuses": [container_status],
    }
    return api_object(
        "Pod",
        name,
        namespace,
        labels={"app": name} if labels is None else labels,
        metadata=metadata,
        spec={"nodeName": node, "containers": [container]} | (spec or {}),
        status=default_status | (status or {}),
    )


def service(
    name: str,
    *,
    ip: str = "10.96.0.20",
    port: int = 80,
    target_port: int | str = 80,
    namespace: str = "default",
    metadata: Fields | None = None,
    status: Fields | None = None,
    **spec: Any,
) -> Fields:
    """Return a Service that selects ``app=NAME``; other keywords are fields of its ``spec``."""
    default_spec = {
        "type": "ClusterIP",
        "clusterIP": ip,
        "clusterIPs": [ip],
        "ipFamilies": ["IPv6" if ":" in ip else "IPv4"],
        "selector": {"app": name},
        "ports": [{"port": port, "targetPort": target_port, "protocol": "TCP"}],
    }
    return api_object(
        "Service", name, namespace, metadata=metadata, spec=default_spec | spec, status=status or {}
    )


def endpoint(pod: Fields, *, ready: bool = True, **conditions: bool) -> Fields:
    """Return the entry of an EndpointSlice for a pod."""
    metadata = pod["metadata"]
    return {
        "addresses": [pod["status"]["podIP"]],
        "conditions": {"ready": ready, "serving": ready, "terminating": False, **conditions},
        "nodeName": pod["spec"]["nodeName"],
        "targetRef": {"kind": "Pod", "name": metadata["name"], "namespace": metadata["namespace"]},
    }


def endpoint_slice(
    service: str,
    endpoints: Iterable[Fields] = (),
    *,
    port: int = 80,
    name: str = "",
    namespace: str = "default",
    **fields: Any,
) -> Fields:
    """Return an EndpointSlice of the Service with the name ``service``."""
    defaults = {
        "labels": {"kubernetes.io/service-name": service},
        "addressType": "IPv4",
        "endpoints": [*endpoints],
        "ports": [{"name": "", "port": port, "protocol": "TCP"}],
    }
    return api_object("EndpointSlice", name or f"{service}-1", namespace, **defaults | fields)


# The whole cluster.


def cluster(*nodes: str | Fields, objects: Iterable[Fields] = (), **fields: Any) -> Evidence:
    """Return the evidence of a cluster; other keywords are fields of ``Evidence``.

    A string stands for a healthy node; without arguments, there are node-0, node-1 and node-2.
    Each node and each ``silent`` machine is in the topology.  Each node has a Node object, unless
    ``objects`` has one of its name.  The cluster has no DNS, and ``network`` is "".
    """
    states = {}
    for given in nodes or ("node-0", "node-1", "node-2"):
        state = node(given) if isinstance(given, str) else given
        states[state["name"]] = state

    by_kind: dict[str, list[Fields]] = {}
    for obj in objects:
        by_kind.setdefault(obj["kind"], []).append(obj)
    given_nodes = {obj["metadata"]["name"] for obj in by_kind.setdefault("Node", [])}
    by_kind["Node"] += [node_object(name) for name in states if name not in given_nodes]

    silent = [name for name in fields.get("silent", ()) if name not in ("controlplane", "etcd")]
    defaults = {
        "pod_cidr": POD_CIDR,
        "service_cidr": SERVICE_CIDR,
        "topology": topology(*states, *silent),
    }
    return Evidence(nodes=states, objects=by_kind, **defaults | fields)
