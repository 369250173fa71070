"""The objects that were read from the user's inputs, and what was left out."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.apps.reach.core.influence import Doubt
    from podwire.emulator.kube.apimachinery.objects import Object

WORKLOAD_KINDS: Final = (
    "Pod", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job",
    "CronJob",
)  # fmt: skip


def group_of(obj: Object) -> str:
    """Return the API group of an object, "" for the core group."""
    return str(obj.get("apiVersion")).rpartition("/")[0]


def is_exported(obj: Object) -> bool:
    """Return whether an object comes from a cluster, whose API server has accepted it."""
    for key in ("uid", "resourceVersion", "ownerReferences"):
        if dig(obj, "metadata", key):
            return True
    return bool(dig(obj, "status", "phase"))


@dataclass(frozen=True)
class Document:
    """A valid object, without defaults; ``origin`` is its ``FILE:LINE``."""

    object: Object
    origin: str


@dataclass(frozen=True)
class Unenforced:
    """A policy that Podwire does not enforce, or not completely.

    ``selects`` takes the arguments of ``may_select``; None stands for every pod.
    """

    kind: str
    namespace: str
    name: str
    origin: str
    reason: str
    written: Object = field(compare=False, repr=False)
    effect: Doubt = field(compare=False, repr=False)
    selects: Callable[[Object, Mapping[str, str]], bool] | None = field(
        default=None, compare=False, repr=False
    )

    @property
    def title(self) -> str:
        """The kind and the name, as in ``CiliumNetworkPolicy shop/db``."""
        return f"{self.kind} {'/'.join(filter(None, (self.namespace, self.name)))}"

    def may_select(self, pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        """Return whether the policy may apply to a pod; True when in doubt."""
        return self.selects is None or self.selects(pod, namespace_labels)


class Indirect(NamedTuple):
    """An object from which a controller creates workloads or policies, such as a HelmRelease."""

    # KIND NAMESPACE/NAME
    title: str
    # Differs between two inputs if the object does.
    digest: str


@dataclass(frozen=True)
class Inputs:
    """Everything that was read.  ``documents`` are sorted by kind, namespace and name."""

    documents: tuple[Document, ...]
    unenforced: tuple[Unenforced, ...]
    skipped_files: tuple[str, ...]
    skipped_kinds: Mapping[str, int]
    # A report shows these among its notes; the report's warnings come from ``gaps``.
    warnings: tuple[str, ...] = ()
    indirect: tuple[Indirect, ...] = ()
    # The objects that may be deployed differently from how they were read, each as a sentence.
    gaps: tuple[str, ...] = ()
    # The ConfigMaps and routes, which are not validated.
    references: tuple[Document, ...] = ()

    @cached_property
    def is_dump(self) -> bool:
        """Whether a workload comes from a running cluster."""
        objects = (document.object for document in self.documents)
        return any(obj["kind"] in WORKLOAD_KINDS and is_exported(obj) for obj in objects)

    def of_kind(self, kind: str, group: str | None = None) -> list[Object]:
        """Return the objects of a kind, of any API group unless ``group`` is given."""
        objects = []
        for document in self.documents:
            obj = document.object
            if obj["kind"] == kind and (group is None or group == group_of(obj)):
                objects.append(obj)
        return objects
