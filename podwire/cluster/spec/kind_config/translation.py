"""Writes the cluster file of a Podwire cluster that behaves like a cluster of kind.

Every field of the configuration has its effect, or is listed as unsupported, or has a warning.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.cluster_file import API_VERSION
from podwire.cluster.spec.default_networks import DEFAULT_NODE_NETWORK, FIRST_NODE_OFFSET
from podwire.cluster.spec.ip_families import IP_FAMILIES
from podwire.cluster.spec.kind_config import kubeadm
from podwire.cluster.spec.kind_config.validation import (
    ANY_PORT,
    CONTROL_PLANE,
    DEFAULT_SUBNETS,
    WORKER,
    reject,
    validated,
)
from podwire.cluster.spec.plan import API_PORT
from podwire.emulator.kube.manifests.writer.documents import CLUSTER_FILE, write_yaml
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object

    # (address, "tcp" or "udp") → a free port of the host.
    FreePort = Callable[[str, str], int]

ROLE_LABEL: Final = "node-role.kubernetes.io/control-plane"
ONE_VERSION: Final = (
    "not emulated: Podwire emulates one Kubernetes version, and nodes have no image"
)
_NO_BALANCER_LABEL: Final = "node.kubernetes.io/exclude-from-external-load-balancers"
_LOOPBACK: Final = "127.0.0.1"
# kubeadm gives each node a /24 and a /64, and allows at most 2**16 such subnets.
_NODE_PREFIX: Final = {4: 24, 6: 64}
_MAX_SUBNET_BITS: Final = 16
# Nodes are in the first of these that overlaps neither the pods' nor the Services' subnet.
_NODE_NETWORKS: Final = (DEFAULT_NODE_NETWORK, "192.168.240.0/22", "10.255.240.0/22")


class Translation:
    """The cluster file for a decoded configuration; raises UsageError where kind would fail.

    ``unsupported`` are settings without which the cluster would be a different one, and
    ``warnings`` those that a job rarely depends on.  ``chosen`` lists which host ports
    ``free_port`` has picked; without that function such ports are not published.
    """

    def __init__(self, config: Object, free_port: FreePort | None = None) -> None:
        config = validated(config)
        self.name: str = config["name"]
        self.unsupported: list[str] = []
        self.warnings: list[str] = []
        self.chosen: list[str] = []
        self._free_port = free_port
        roles = [node["role"] for node in config["nodes"]]
        first = roles.index(CONTROL_PLANE)
        settings = self._read_patches(config, first)
        networking = config["networking"]
        pods, services = _subnets(networking, "podSubnet"), _subnets(networking, "serviceSubnet")
        self._file: Object = {
            "apiVersion": API_VERSION,
            "kind": "Cluster",
            "name": self.name,
            **({"ipFamily": networking["ipFamily"]} if 6 in pods else {}),
            "network": self._network(networking, pods, settings[first].node_prefix, len(roles)),
            "serviceCIDR": ",".join(map(str, services.values())),
            "rbac": True,
            "systemPods": True,
            # kind has no load balancer, Ingress controller or metrics-server.
            "loadBalancerPool": "none",
            "addons": {"ingress": False, "metrics": False, "storageClass": "standard"},
        }
        if ports := settings[first].node_port_range:
            self._file["nodePortRange"] = ports
        self._read_proxy_mode(networking["kubeProxyMode"])
        nodes = self._nodes(config["nodes"], settings)
        self._place_api_server(
            networking, nodes[first], first, (*pods.values(), *services.values())
        )
        self._file["nodes"] = nodes
        self._note_the_rest(config)

    def text(self) -> str:
        """The cluster file, with a comment for each setting that it does not carry."""
        text = write_yaml(self._file, CLUSTER_FILE)
        # Field names come from the user and may contain line breaks.
        notes = (ascii(line)[1:-1].replace("\\'", "'") for line in self.unsupported + self.warnings)
        return text + "".join(f"# {note}\n" for note in notes)

    def _read_patches(self, config: Object, first: int) -> list[kubeadm.Settings]:
        """The settings of each node; ``first`` is the index of the first control plane."""
        common = kubeadm.read_patches(config["kubeadmConfigPatches"], "")
        known, used, found = [*common], set(), []
        for at, node in enumerate(config["nodes"]):
            own = kubeadm.read_patches(node["kubeadmConfigPatches"], f"nodes[{at}].")
            known += own
            patches = [
                (where, patch)
                for where, patch in common + own
                if kubeadm.applies(patch, is_first_control_plane=at == first)
            ]
            used |= {id(patch) for _, patch in patches}
            found.append(kubeadm.settings_of(patches))
        others = dict.fromkeys(path for each in found for path in each.others)
        self.warnings += [f"{path}: not emulated" for path in others]
        self.warnings += [
            f"{where}: not emulated: kubeadm does not use {_target(patch)} there"
            for where, patch in known
            if id(patch) not in used
        ]
        return found

    def _network(
        self, networking: Object, pods: dict[int, Prefix], node_prefix: int | None, nodes: int
    ) -> Object:
        if 4 not in pods and node_prefix not in (None, _NODE_PREFIX[6]):
            self.warnings.append("node-cidr-mask-size: not emulated for IPv6: nodes get a /64")
        lengths = _NODE_PREFIX | {4: node_prefix or _NODE_PREFIX[4]}
        for version, subnet in pods.items():
            length, where = lengths[version], f"networking.podSubnet: {subnet}"
            if not 0 <= length - subnet.length <= _MAX_SUBNET_BITS:
                reject([f"{where} cannot be divided into node subnets of /{length} by kubeadm"])
            if nodes > 1 << length - subnet.length and not networking["disableDefaultCNI"]:
                reject([f"{where} has too few subnets of /{length} for {nodes} nodes"])
        pod_cidr = ",".join(map(str, pods.values()))
        if networking["disableDefaultCNI"]:
            self.warnings.append(
                "networking.disableDefaultCNI: not emulated: the cluster starts with the built-in "
                "Calico, so its nodes are Ready before you install a network; your own Calico "
                "replaces it, and any other network stays idle"
            )
            return {"type": "calico", "podCIDR": pod_cidr}
        # kindnet has a route to every node, no tunnel, and enforces NetworkPolicies.
        network: Object = {"type": "flannel", "podCIDR": pod_cidr, "backend": "host-gw"}
        if 4 in pods:
            # flannel needs at least four subnets and does not use the first.
            network["subnetLen"] = max(lengths[4], pods[4].length + max(2, nodes.bit_length()))
        return {**network, "networkPolicies": True}

    def _read_proxy_mode(self, mode: str) -> None:
        where = "networking.kubeProxyMode"
        if mode in ("ipvs", "nftables"):
            self._file["kubeProxy"] = {"mode": "nftables"}
        if mode == "ipvs":
            self.warnings.append(f"{where}: ipvs is not emulated: kube-proxy uses nftables")
        if mode == "none":
            self.unsupported.append(f"{where}: kube-proxy always runs; use iptables or nftables")

    def _nodes(self, listed: list[Object], settings: list[kubeadm.Settings]) -> list[Object]:
        counts = {CONTROL_PLANE: 0, WORKER: 0}
        nodes = []
        for at, (each, patched) in enumerate(zip(listed, settings, strict=True)):
            role, path = each["role"], f"nodes[{at}]"
            counts[role] += 1
            labels = patched.labels
            if labels is None:
                labels = kubeadm.check_kubelet_labels(each["labels"], f"{path}.labels")
            elif each["labels"].items() - labels.items():
                self.warnings.append(
                    f"{path}.labels: replaced by a patch's node-labels, as on kind"
                )
            taints = patched.taints
            if role == CONTROL_PLANE:
                labels = {ROLE_LABEL: "", **labels}
                if taints is None:
                    taints = ({"key": ROLE_LABEL, "effect": "NoSchedule"},)
            by_key = {
                (t["key"], t["effect"]): t for t in (*(taints or ()), *patched.kubelet_taints)
            }
            if len(listed) == 1:  # the only node runs pods
                by_key = {key: taint for key, taint in by_key.items() if key[0] != ROLE_LABEL}
            elif role == CONTROL_PLANE:
                labels[_NO_BALANCER_LABEL] = ""
            name = f"{self.name}-{role}{counts[role] if counts[role] > 1 else ''}"
            ports = self._ports(each["extraPortMappings"], name, path)
            node = {"name": name, "labels": labels, "taints": [*by_key.values()], "ports": ports}
            nodes.append({key: value for key, value in node.items() if value})
        if counts[CONTROL_PLANE] > 1:
            self.warnings.append(
                "nodes: high availability is not emulated: all control-plane nodes exist, but "
                "there is one API server"
            )
        return nodes

    def _ports(self, mappings: list[Object], node: str, path: str) -> list[str]:
        """Translate ``extraPortMappings``; the default address is 127.0.0.1, not kind's 0.0.0.0."""
        ports = []
        for at, each in enumerate(mappings):
            where, address = f"{path}.extraPortMappings[{at}]", each["listenAddress"] or _LOOPBACK
            port, inner, protocol = (
                each["hostPort"],
                each["containerPort"],
                each["protocol"].lower(),
            )
            if ":" in address or protocol == "sctp":
                self.unsupported.append(f"{where}: only TCP and UDP over IPv4 can be published")
                continue
            if port in ANY_PORT:
                if self._free_port is None:
                    self.warnings.append(f"{where}: a published port needs a hostPort")
                    continue
                port = self._free_port(address, protocol)
                self.chosen.append(
                    f"{address}:{port} is forwarded to port {inner}/{protocol} of {node}"
                )
            ports.append(f"{address}:{port}:{inner}/{protocol}")
        return ports

    def _place_api_server(
        self, networking: Object, node: Object, index: int, taken: tuple[Prefix, ...]
    ) -> None:
        """Give the API server the address of the first control plane, and publish its port."""
        candidates = [Prefix.parse(each) for each in _NODE_NETWORKS]
        free = (each for each in candidates if not any(map(each.overlaps, taken)))
        network = next(free, candidates[0])
        if network != candidates[0]:
            self._file["nodeNetwork"] = {"cidr": str(network)}
        node["ip"] = format_ip(network.network + FIRST_NODE_OFFSET + index)
        self._file["controlPlane"] = {"ip": node["ip"]}
        address, port = networking["apiServerAddress"], networking["apiServerPort"]
        if ":" in address:
            self.unsupported.append("networking.apiServerAddress: host ports must be IPv4")
            return
        if address and port in ANY_PORT:
            if self._free_port is None:
                self.warnings.append("networking.apiServerAddress: requires apiServerPort")
                return
            port = self._free_port(address, "tcp")
        if port not in ANY_PORT:
            # With PODWIRE_UNDERLAY=shared, the server would otherwise listen on its host port.
            self._file["controlPlane"]["port"] = API_PORT
            node["ports"] = [*node.get("ports", ()), f"{address or _LOOPBACK}:{port}:{API_PORT}"]

    def _note_the_rest(self, config: Object) -> None:
        networking, unsupported, warnings = config["networking"], self.unsupported, self.warnings
        if networking["dnsSearch"]:
            unsupported.append("networking.dnsSearch: pods search only the cluster's domains")
        if config["featureGates"]:
            unsupported.append("featureGates: features cannot be turned on or off")
        if config["runtimeConfig"]:
            unsupported.append("runtimeConfig: API versions cannot be turned on or off")
        for field in ("containerdConfigPatches", "containerdConfigPatchesJSON6902"):
            if config[field]:
                warnings.append(f"{field}: not emulated: there is no containerd")
        if config["kubeadmConfigPatchesJSON6902"]:
            warnings.append("kubeadmConfigPatchesJSON6902: not emulated")
        for at, node in enumerate(config["nodes"]):
            if node["extraMounts"]:
                unsupported.append(f"nodes[{at}].extraMounts: pods cannot access host files")
            if node["kubeadmConfigPatchesJSON6902"]:
                warnings.append(f"nodes[{at}].kubeadmConfigPatchesJSON6902: not emulated")
        if any(node["image"] for node in config["nodes"]):
            warnings.append(f"nodes[].image: {ONE_VERSION}")


def _target(patch: Object) -> str:
    return " ".join(str(patch[key]) for key in ("apiVersion", "kind") if patch.get(key)) or "it"


def _subnets(networking: Object, field: str) -> dict[int, Prefix]:
    """The subnets of a valid list by IP version, in its order; a missing one is kind's default."""
    defaults = [DEFAULT_SUBNETS[field][version] for version in IP_FAMILIES[networking["ipFamily"]]]
    found: dict[int, Prefix] = {}
    for text in (*networking[field].split(","), *defaults):
        subnet = Prefix.parse_any(text, strict=False)
        found.setdefault(subnet.version, subnet)
    return found
