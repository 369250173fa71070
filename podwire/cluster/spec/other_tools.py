"""Translates cluster files of kind and k3d to Podwire's, and lists what has no equivalent.

``kind_config`` does the work for kind.  Source: k3d pkg/config/v1alpha5/types.go.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.kind_config.decoder import HEADER, decode
from podwire.cluster.spec.kind_config.translation import Translation
from podwire.cluster.spec.node_spec import MAX_NODES
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.manifests.writer.documents import CLUSTER_FILE, write_yaml

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_ROLE: Final = "node-role.kubernetes.io/control-plane"
_NODE_PORTS: Final = (
    "every NodePort is reachable at its node's address, which 'podwire status' lists"
)
_API_SERVER: Final = "'podwire kubeconfig' provides the API server's address"
_VERSION: Final = "nodes have no image, and Podwire emulates one Kubernetes version"
_FILES: Final = "pods cannot access host files"
# Fields without an equivalent, and why, or what to use instead.
_K3D_LEFT_OUT: Final = {
    "image": _VERSION,
    "kubeAPI": _API_SERVER,
    "manifests": "apply them with 'kubectl apply -f' when the cluster is up",
    "ports": _NODE_PORTS,
    "registries": "images are names of built-in programs",
    "volumes": _FILES,
}
# ``agent:0,2``, ``server:*``, and ``agent[1]`` of older versions.
_FILTER: Final = re.compile(r"(server|agent)s?(?:[:\[]([-0-9,*]+)\]?)?(?::.*)?")


def translate(document: object) -> tuple[str, str] | None:
    """The tool that a cluster file is for, and the same file for Podwire; None for other files."""
    if not isinstance(document, dict):
        return None
    version = str(document.get("apiVersion", ""))
    if version.startswith(("kind.x-k8s.io/", "kind.sigs.k8s.io/")):
        return "kind", _kind_text(document)
    if version.startswith("k3d.io/"):
        return "k3d", _K3d(document).text()
    return None


def _kind_text(document: Object) -> str:
    """Translate a kind file of any ``apiVersion``; raise UsageError if kind would reject it."""
    try:
        return Translation(decode({**document, **HEADER})).text()
    except UsageError as error:
        raise UsageError(f"this cluster file is for kind, and is not valid: {error}") from None


class _K3d:
    """A translated file of k3d, and a comment line for everything without an equivalent."""

    def __init__(self, document: Object) -> None:
        self._lost: dict[str, None] = {}
        self.result: Object = {"apiVersion": "podwire.dev/v1alpha1", "kind": "Cluster"}
        self.nodes: list[Object] = []
        # Older versions have the name at the top.
        name = _mapping(document.get("metadata")).get("name") or document.get("name")
        name = str(name or "k3s-default")
        self.result["name"] = name
        self.result["network"] = {"type": "flannel", "podCIDR": "10.42.0.0/16"}
        self.result["serviceCIDR"] = "10.43.0.0/16"
        self._of_role: dict[str, list[Object]] = {"server": [], "agent": []}
        for role, default in (("server", 1), ("agent", 0)):
            count = document.get(f"{role}s", default)
            # One more than the limit is enough for the file to be rejected.
            for number in range(min(count, MAX_NODES + 1) if isinstance(count, int) else default):
                node: Object = {"name": f"k3d-{name}-{role}-{number}"}
                if role == "server":
                    node["labels"] = {_ROLE: "true"}
                self.nodes.append(node)
                self._of_role[role].append(node)
        subnet = _ipv4(document.get("subnet"), "")
        if subnet:
            self.result["nodeNetwork"] = {"cidr": subnet}
        options = _mapping(document.get("options"))
        k3s = _mapping(options.get("k3s"))
        for entry in _mappings(k3s.get("nodeLabels")):
            self._label(str(entry.get("label", "")), entry.get("nodeFilters"))
        for entry in _mappings(k3s.get("extraArgs")):
            self._argument(str(entry.get("arg", "")), entry.get("nodeFilters"))
        carried = ("apiVersion", "kind", "metadata", "name", "servers", "agents", "options")
        self.leave_out(document, "", *carried, "subnet")
        self.leave_out(options, "options.", "k3s")
        self.leave_out(k3s, "options.k3s.", "nodeLabels", "extraArgs")

    def leave_out(self, fields: Object, where: str = "", *carried: str) -> None:
        """Note the fields that are not among ``carried``."""
        for name in fields:
            if name not in carried:
                self.lose(f"{where}{name}", _K3D_LEFT_OUT.get(str(name), "no equivalent"))

    def lose(self, what: str, why: str) -> None:
        self._lost[f"# {what}: {why}"] = None

    def text(self) -> str:
        document = {**self.result, "nodes": self.nodes}
        text = write_yaml(document, CLUSTER_FILE)
        return "".join([text, *(f"{line}\n" for line in self._lost)])

    def _label(self, label: str, filters: object) -> None:
        for node in self._chosen(filters):
            node.setdefault("labels", {}).update([_pair(label)])

    def _argument(self, argument: str, filters: object) -> None:
        flag, _, value = argument.partition("=")
        match flag:
            case "--cluster-cidr":
                self.result["network"]["podCIDR"] = _ipv4(value, "10.42.0.0/16")
            case "--service-cidr":
                self.result["serviceCIDR"] = _ipv4(value, "10.43.0.0/16")
            case "--service-node-port-range":
                self.result["nodePortRange"] = value
            case "--flannel-backend" if value in ("vxlan", "host-gw"):
                self.result["network"]["backend"] = value
            case "--node-label":
                self._label(value, filters)
            case "--node-taint":
                key, _, effect = value.rpartition(":")
                name, text = _pair(key)
                taint = {"key": name, **({"value": text} if text else {}), "effect": effect}
                for node in self._chosen(filters):
                    # A copy for each: YAML would write later ones as references to the first.
                    node.setdefault("taints", []).append(dict(taint))
            case "--disable":
                pass  # add-ons that k3s installs and Podwire does not
            case _:
                self.lose(f"options.k3s.extraArgs: {argument}", "no equivalent")

    def _chosen(self, filters: object) -> list[Object]:
        """The nodes that match k3d's node filters; all nodes if there are no filters."""
        if not isinstance(filters, list) or not filters or "all" in filters or "all:*" in filters:
            return self.nodes
        chosen: list[Object] = []
        for text in filters:
            match = _FILTER.fullmatch(str(text))
            if match is None:
                continue  # the load balancer
            nodes = self._of_role[match[1]]
            chosen += [node for number, node in enumerate(nodes) if _is_in(number, match[2])]
        return chosen


def _is_in(number: int, subset: str | None) -> bool:
    """True if a list of numbers and ranges such as ``0,2-3``, or ``*``, contains ``number``."""
    for part in (subset or "*").split(","):
        first, dash, last = part.partition("-")
        if part == "*" or first == str(number):
            return True
        if dash and first.isdigit() and last.isdigit() and int(first) <= number <= int(last):
            return True
    return False


def _pair(text: str) -> tuple[str, str]:
    key, _, value = text.partition("=")
    return key, value


def _ipv4(value: object, default: str) -> str:
    """The first IPv4 subnet in a list separated by commas (dual-stack clusters have two)."""
    subnets = value.split(",") if isinstance(value, str) else []
    return next((each.strip() for each in subnets if "." in each), default)


def _mapping(value: object) -> Object:
    return value if isinstance(value, dict) else {}


def _mappings(value: object) -> list[Object]:
    return [each for each in value if isinstance(each, dict)] if isinstance(value, list) else []
