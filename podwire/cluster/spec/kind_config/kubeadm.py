"""Reads ``kubeadmConfigPatches``: the few settings that are emulated, and the paths of all others.

kind merges a patch into the generated document of the same ``kind``: first the cluster's patches,
then the node's.  Source: kind pkg/internal/patch; the kubelet's validation of ``--node-labels``.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.node_labels import read_labels, read_taints
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import YamlTooLargeError, load_yaml
from podwire.emulator.spec.fields import Fields

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

_KUBEADM_VERSIONS: Final = ("kubeadm.k8s.io/v1beta3", "kubeadm.k8s.io/v1beta4")
# The documents that kind generates, and their versions.
_DOCUMENTS: Final = {
    "ClusterConfiguration": _KUBEADM_VERSIONS,
    "InitConfiguration": _KUBEADM_VERSIONS,
    "JoinConfiguration": _KUBEADM_VERSIONS,
    "KubeletConfiguration": ("kubelet.config.k8s.io/v1beta1",),
    "KubeProxyConfiguration": ("kubeproxy.config.k8s.io/v1alpha1",),
}
_RESERVED_DOMAINS: Final = (".kubernetes.io", ".k8s.io")
# What a kubelet may set in the reserved domains.
_KUBELET_DOMAINS: Final = (".kubelet.kubernetes.io", ".node.kubernetes.io")
_KUBELET_LABELS: Final = frozenset(
    f"{domain}kubernetes.io/{name}"
    for domain, names in (
        ("", ("hostname", "os", "arch")),
        ("beta.", ("os", "arch", "instance-type")),
        ("topology.", ("zone", "region")),
        ("failure-domain.beta.", ("zone", "region")),
    )
    for name in names
)


@dataclass
class Settings:
    """What patches set for one node; None where they leave kind's value."""

    labels: dict[str, str] | None = None
    # kubeadm's replace those of a control plane; the kubelet's are added.
    taints: tuple[dict[str, str], ...] | None = None
    kubelet_taints: tuple[dict[str, str], ...] = ()
    node_port_range: str | None = None
    node_prefix: int | None = None
    # The paths of settings that are not emulated.
    others: list[str] = field(default_factory=list)


def read_patches(texts: Iterable[str], path: str) -> list[tuple[str, Object]]:
    """Each patch with its path; raises UsageError for one that is not a YAML mapping."""
    found = []
    for at, text in enumerate(texts):
        where = f"{path}kubeadmConfigPatches[{at}]"
        try:
            documents = [each for each in load_yaml(text, repeated_keys=True) if each is not None]
        except YamlTooLargeError as error:
            raise UsageError(f"{where}: {error}") from None
        except UsageError as error:
            raise UsageError(f"{where}: invalid YAML: {error}") from None
        if not all(isinstance(each, dict) for each in documents):
            raise UsageError(f"{where}: expected a mapping, such as 'kind: InitConfiguration'")
        found += [(where, each) for each in documents]
    return found


def applies(patch: Object, *, is_first_control_plane: bool) -> bool:
    """True if the patch matches a document that kubeadm uses on such a node."""
    kind = str(patch.get("kind"))
    versions = _DOCUMENTS.get(kind, ())
    if not versions or (patch.get("apiVersion") or versions[0]) not in versions:
        return False
    return (kind == "JoinConfiguration") != is_first_control_plane


def settings_of(patches: Iterable[tuple[str, Object]]) -> Settings:
    """The result of patches that apply to one node; raises UsageError for an invalid value."""
    settings = Settings()
    for where, patch in patches:
        body = {k: v for k, v in patch.items() if k not in ("kind", "apiVersion", "metadata")}
        for path, value in _leaves(body, patch["kind"]):
            if not _take(settings, path, value, f"{where}: {path}"):
                settings.others.append(f"{where}: {path}")
    return settings


def check_kubelet_labels(labels: Mapping[str, str], where: str) -> dict[str, str]:
    """The labels; raises UsageError for one with which a kubelet does not start."""
    for key in read_labels(dict(labels), where):
        domain = "." + key.rpartition("/")[0]
        is_allowed = key in _KUBELET_LABELS or domain.endswith(_KUBELET_DOMAINS)
        if domain.endswith(_RESERVED_DOMAINS) and not is_allowed:
            raise UsageError(
                f"{where}: a kubelet does not start with the reserved label {key!r}; "
                "set it with 'kubectl label node' when the cluster is up"
            )
    return dict(labels)


def _leaves(value: object, path: str) -> Iterator[tuple[str, object]]:
    if isinstance(value, list) and path.endswith(("extraArgs", "ExtraArgs")):  # v1beta4's form
        entries = (Fields(each, path) for each in value)
        value = {each.text("name", ""): each.get("value", "") for each in entries}
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _leaves(item, f"{path}.{key}")
    else:
        yield path, value


def _take(settings: Settings, path: str, value: object, where: str) -> bool:
    """Store one setting; False if it is not emulated."""
    items = [each.strip() for each in str(value or "").split(",") if each.strip()]
    match path.replace("JoinConfiguration.", "InitConfiguration.", 1):
        case "InitConfiguration.nodeRegistration.kubeletExtraArgs.node-labels":
            if not all("=" in each for each in items):
                raise UsageError(f"{where}: expected KEY=VALUE pairs, found {value!r}")
            settings.labels = check_kubelet_labels(dict(map(_pair, items)), where)
        case "InitConfiguration.nodeRegistration.kubeletExtraArgs.register-with-taints":
            settings.kubelet_taints = read_taints([_taint(each) for each in items], where)
        case "InitConfiguration.nodeRegistration.taints":
            settings.taints = None if value is None else read_taints(value, where)
        case "ClusterConfiguration.apiServer.extraArgs.service-node-port-range":
            try:
                Fields({"range": value}, path).ports("range", "30000-32767")
            except UsageError:
                return False  # such as a range with privileged ports
            settings.node_port_range = None if value is None else str(value)
        case "ClusterConfiguration.controllerManager.extraArgs.node-cidr-mask-size":
            if not (str(value).isascii() and str(value).isdecimal() and len(str(value)) <= 2):
                raise UsageError(f"{where}: {value!r} is not a prefix length")
            settings.node_prefix = int(str(value))
        case _:
            return False
    return True


def _pair(text: str) -> tuple[str, str]:
    key, _, value = text.partition("=")
    return key.strip(), value.strip()


def _taint(text: str) -> dict[str, str]:
    pair, _, effect = text.partition(":")
    key, value = _pair(pair)
    return {"key": key, "value": value, "effect": effect}
