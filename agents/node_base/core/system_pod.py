"""Describes a system pod and its settings, and derives its API objects; pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import split_flag

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.base.setting_tables import Table
    from podwire.emulator.kube.apimachinery.objects import Object

SYSTEM_NAMESPACE: Final = "kube-system"
# The prefix of an annotation of that namespace for each DaemonSet that was installed.
INSTALLED: Final = "installed.podwire.dev/"


class Settings(NamedTuple):
    """What a pod's first container starts with; ``container`` is its spec, before expansion."""

    container: Object
    argv: Sequence[str]
    env: Mapping[str, str]
    data: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class SystemContainer:
    """A container, and the node's units that run while it does.

    It exits if its only unit crashes; several units have a supervisor, like runit in calico-node.
    ``fields`` are further fields of the container's spec.  Edits of ``read_flags`` and of the
    environment's ``read_variables`` have their effect; the ``fixed_`` tables have the program's
    other ones.  Except for ``switches``, flags have values.
    """

    name: str
    image: str
    command: tuple[str, ...]
    units: tuple[str, ...]
    fields: Mapping[str, Any] = field(default_factory=dict)
    read_flags: tuple[str, ...] = ()
    read_variables: tuple[str, ...] = ()
    switches: tuple[str, ...] = ()
    fixed_flags: Table = field(default_factory=dict)
    fixed_variables: Table = field(default_factory=dict)

    def fixed_words(self, words: Sequence[str]) -> list[str]:
        """Return a command line without ``read_flags`` and their values."""
        found, rest = [], iter(words)
        for word in rest:
            flag, value = split_flag(word)
            if flag not in self.read_flags:
                found.append(word)
            elif value is None and flag not in self.switches:
                next(rest, None)
        return found

    def spec(self) -> Object:
        """Return the entry of ``spec.containers``."""
        return {
            "name": self.name,
            "image": self.image,
            "command": [*self.command],
            "securityContext": {"privileged": True},
            **self.fields,
        }


@dataclass(frozen=True, slots=True)
class SystemPod:
    """A DaemonSet, with the ConfigMap ``config_map`` that has ``data``.

    Its first container reads the keys ``read_keys`` when it starts, and has the ConfigMap at
    ``mount_path`` and the node's directories ``host_paths``, by volume name.  ``skipped`` are the
    init containers of upstream's manifests, whose work the node does itself.

    The other fields describe settings without effect: the variables of those init containers, the
    ConfigMap's other keys, the fields within a key (``key_checks`` describe them), and the optional
    containers of upstream's manifests, which stay ``idle``; the pod fails with one that
    ``restricts``.  ``companions`` are the containers in the manifests' other pods whose work the
    cluster does itself, with their variables.
    """

    name: str
    labels: Mapping[str, str]
    account: str
    containers: tuple[SystemContainer, ...]
    namespace: str = SYSTEM_NAMESPACE
    config_map: str = ""
    data: Mapping[str, str] = field(default_factory=dict)
    read_keys: tuple[str, ...] = ()
    mount_path: str = ""
    host_paths: Mapping[str, str] = field(default_factory=dict)
    skipped: tuple[str, ...] = ()
    init_variables: Table = field(default_factory=dict)
    fixed_keys: Table = field(default_factory=dict)
    key_checks: Mapping[str, Callable[[str], Iterable[str]]] = field(default_factory=dict)
    idle: Table = field(default_factory=dict)
    companions: Mapping[str, Table] = field(default_factory=dict)
    # Where else a DaemonSet of this name runs the daemons.
    namespaces: tuple[str, ...] = ()

    def owns(self, pod: Mapping[str, Any]) -> bool:
        """Return whether a Pod belongs to this DaemonSet."""
        meta = pod["metadata"]
        owners = ((each["kind"], each["name"]) for each in meta.get("ownerReferences") or ())
        is_here = meta["namespace"] in (self.namespace, *self.namespaces)
        return is_here and ("DaemonSet", self.name) in owners

    def check_containers(self, names: Iterable[str]) -> None:
        """Raise UsageError for a container whose restriction the cluster does not enforce."""
        for name in names:
            if (entry := self.idle.get(name)) is not None and entry.restricts:
                raise UsageError(
                    f"cannot run the container {name}: {entry.instead}, or remove the container"
                )

    def restart(self) -> list[str]:
        """Return the command that makes all its pods read their settings again."""
        return ["kubectl", "-n", self.namespace, "rollout", "restart", f"daemonset/{self.name}"]

    def object(self, version: str, kind: str, name: str, **fields: Any) -> Object:
        """Return an API object with the namespace and labels of the DaemonSet."""
        meta = {"name": name, "namespace": self.namespace, "labels": dict(self.labels)}
        return {"apiVersion": version, "kind": kind, "metadata": meta, **fields}

    def manifest(self) -> Iterator[Object]:
        """Yield the objects that install the DaemonSet, in the order of their creation."""
        if self.namespace != SYSTEM_NAMESPACE:
            yield {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        yield self.object("v1", "ServiceAccount", self.account)
        if self.config_map:
            yield self.object("v1", "ConfigMap", self.config_map, data=dict(self.data))
        yield self.daemon_set()

    def daemon_set(self) -> Object:
        """Return the DaemonSet; the first of ``labels`` selects its pods."""
        pod: Object = {
            "hostNetwork": True,
            "priorityClassName": "system-node-critical",
            "serviceAccountName": self.account,
            # The daemons use the credentials of their node.
            "automountServiceAccountToken": False,
            "tolerations": [{"operator": "Exists"}],
            "containers": [each.spec() for each in self.containers],
        }
        if self.mount_path:
            pod["volumes"] = [{"name": self.config_map, "configMap": {"name": self.config_map}}]
            mount = {"name": self.config_map, "mountPath": self.mount_path}
            pod["containers"][0]["volumeMounts"] = [mount]
        for name, path in self.host_paths.items():
            pod.setdefault("volumes", []).append({"name": name, "hostPath": {"path": path}})
            mounts = pod["containers"][0].setdefault("volumeMounts", [])
            mounts.append({"name": name, "mountPath": path})
        spec = {
            "selector": {"matchLabels": dict([*self.labels.items()][:1])},
            "template": {"metadata": {"labels": dict(self.labels)}, "spec": pod},
        }
        return self.object("apps/v1", "DaemonSet", self.name, spec=spec)
