"""The healthy clusters, and the application that runs in each."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

Object = dict[str, Any]

NODES: Final = ("node-0", "node-1", "node-2")
OUTSIDER: Final = "client-0"
HOST: Final = "store.test"
SERVER_PORT: Final = 8080
NODE_PORT: Final = 30080
# More than a full-size segment.
LARGE_BYTES: Final = 2000
# The node of each Deployment; each has one pod.
WORKLOADS: Final = {
    "front": "node-0",
    "intruder": "node-0",
    "batch": "node-1",
    "shop-a": "node-1",
    "shop-b": "node-2",
    "vault": "node-2",
}
_SITE: Final = f"""
server {{
    listen {SERVER_PORT};
    listen [::]:{SERVER_PORT};
    access_log off;
    location / {{ return 200 "{"x" * LARGE_BYTES}"; }}
}}
"""


class Shape(NamedTuple):
    """A kind of cluster; ``options`` are the fields of its network."""

    name: str
    network: str
    options: Object
    family: str = "ipv4"
    has_racks: bool = False
    has_system_pods: bool = False
    proxy_mode: str = "iptables"
    control_traffic: str = "host"

    @property
    def versions(self) -> tuple[int, ...]:
        return {"ipv4": (4,), "ipv6": (6,), "dual": (4, 6)}[self.family]

    @property
    def has_policies(self) -> bool:
        return self.network != "gossip"

    @property
    def has_metallb(self) -> bool:
        """Whether MetalLB's objects announce addresses; on racks, Calico does that itself."""
        return not (self.has_racks and self.network == "calico")

    def cluster_file(self) -> Object:
        return {
            "nodes": len(NODES),
            "clients": 1,
            "network": {"type": self.network, **self.options},
            "ipFamily": self.family,
            "systemPods": self.has_system_pods,
            "kubeProxy": {"mode": self.proxy_mode},
            "controlTraffic": self.control_traffic,
            **({"racks": 2} if self.has_racks else {}),
            **({"loadBalancerPool": "none"} if self.has_metallb else {}),
        }


_POLICIES: Final = {"networkPolicies": True}
_HOST_GW: Final = {**_POLICIES, "backend": "host-gw"}
SHAPES: Final = (
    Shape("flannel", "flannel", _POLICIES, has_system_pods=True, control_traffic="emulated"),
    Shape("calico", "calico", {}, has_system_pods=True, control_traffic="emulated"),
    Shape("weave", "weave", {}),
    Shape("calico-racks", "calico", {}, has_racks=True),
    Shape("gossip-dual", "gossip", {}, "dual"),
    Shape("flannel-racks", "flannel", _POLICIES, has_racks=True, has_system_pods=True),
    Shape("calico-vxlan-dual", "calico", {"vxlanMode": "Always"}, "dual", proxy_mode="nftables"),
    Shape("flannel-ipv6", "flannel", _HOST_GW, "ipv6", has_system_pods=True),
    Shape("calico-ipv6", "calico", {}, "ipv6"),
    Shape("flannel-nftables", "flannel", _POLICIES, has_system_pods=True, proxy_mode="nftables"),
)


def manifest(api_version: str, kind: str, name: str, spec: Object, namespace: str = "") -> Object:
    metadata = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}


def policy(name: str, app: str, namespace: str = "default", **spec: Any) -> Object:
    """Return a NetworkPolicy for the pods of an application, or with "" for all pods."""
    selector = {"matchLabels": {"app": app}} if app else {}
    spec = {"podSelector": selector, **spec}
    return manifest("networking.k8s.io/v1", "NetworkPolicy", name, spec, namespace)


def vault_policy(admitted: str) -> Object:
    peers = [{"podSelector": {"matchLabels": {"app": admitted}}}]
    return policy("guard", "vault", ingress=[{"from": peers, "ports": [{"port": SERVER_PORT}]}])


def service(name: str, **spec: Any) -> Object:
    ports = [{"port": 80, "targetPort": SERVER_PORT}]
    defaults = {"selector": {"app": name}, "ports": ports, "ipFamilyPolicy": "PreferDualStack"}
    return manifest("v1", "Service", name, defaults | spec)


def deployment(name: str, node: str, container: Object, replicas: int = 1) -> Object:
    labels = {"app": name.partition("-")[0], "workload": name}
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": node},
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", **container}],
    }
    if "volumeMounts" in container:
        pod["volumes"] = [{"name": "site", "configMap": {"name": "site"}}]
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return manifest("apps/v1", "Deployment", name, spec)


def _container(workload: str) -> Object:
    idle = {"command": ["sleep", "infinity"]}
    if workload == "batch":  # glibc and GNU wget; the other clients have musl
        return {"image": "debian", **idle}
    if workload in ("front", "intruder"):
        return {"image": "nicolaka/netshoot", "securityContext": {"privileged": True}, **idle}
    return {
        "image": "nginx",
        "ports": [{"name": "http", "containerPort": SERVER_PORT}],
        "volumeMounts": [{"name": "site", "mountPath": "/etc/nginx/conf.d"}],
    }


def _metallb(shape: Shape) -> list[Object]:
    ranges = {4: "172.17.6.16/28", 6: "fd00:172:17::ee:10/124"}
    kind = "L2Advertisement"
    if shape.has_racks:
        ranges, kind = {4: "198.51.100.16/28"}, "BGPAdvertisement"
    specs = [
        ("IPAddressPool", "public", {"addresses": [ranges[each] for each in shape.versions]}),
        (kind, "uplink", {"ipAddressPools": ["public"]}),
    ]
    objects = [manifest("metallb.io/v1beta1", *each, "metallb-system") for each in specs]
    for rack in range(2 * shape.has_racks):
        spec = {
            "myASN": 64500,
            "peerASN": 65000 + rack,
            "peerAddress": f"172.20.{rack}.1",
            "nodeSelectors": [{"matchLabels": {"rack": f"rack-{rack}"}}],
        }
        objects.append(
            manifest("metallb.io/v1beta2", "BGPPeer", f"peer-{rack}", spec, "metallb-system")
        )
    return objects


def application(shape: Shape) -> list[Object]:
    """Return the objects: a public shop, a vault that only ``front`` may reach, and clients."""
    site = {"metadata": {"name": "site"}, "data": {"default.conf": _SITE}}
    ports = [{"port": 80, "targetPort": SERVER_PORT, "nodePort": NODE_PORT}]
    backend = {"service": {"name": "shop", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    rules = [{"host": HOST, "http": {"paths": paths}}]
    return [
        {"apiVersion": "v1", "kind": "ConfigMap", **site},
        *(_metallb(shape) if shape.has_metallb else ()),
        *(deployment(name, node, _container(name)) for name, node in WORKLOADS.items()),
        service("shop", type="LoadBalancer", ports=ports),
        service("vault"),
        manifest("networking.k8s.io/v1", "Ingress", "entrance", {"rules": rules}),
        *([vault_policy("front")] if shape.has_policies else ()),
    ]
