"""The pods of an input and the stand-ins, as policies see them; pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Final, Literal

from podwire.agents.networkpolicy.core.outlines import (
    ACCOUNT_NAME,
    NAMESPACE_NAME,
    OF_ACCOUNT,
    OF_NAMESPACE,
)
from podwire.apps.reach.absent.labels import OTHER
from podwire.apps.reach.core.ends import declared_ports
from podwire.apps.reach.core.ranges import NONE, Ranges
from podwire.diagnosis.core.views.objects import container_ports, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

# A port's protocol in lower case, and its name.
PortName = tuple[str, str]
# A "peer" is assumed to have policies that allow all of its own traffic.  The input's policies
# apply to a "selected" stand-in, and to a "backend", which also is the endpoint of Services.
Role = Literal["peer", "selected", "backend"]
_KINDS: Final = {"peer": "stand-in", "selected": "selected-stand-in", "backend": "backend-stand-in"}
# Any other pod in a namespace that the input does not mention.
ANY_POD: Final = f"{OTHER}/stand-in/{OTHER}"


@dataclass(frozen=True, eq=False)
class Pod:
    """A pod with its flat labels (see ``outlines``); ``name`` is "" for assumed cluster DNS."""

    name: str
    labels: Mapping[str, str]
    named_ports: Mapping[PortName, int] = field(default_factory=dict)
    declared: Ranges = NONE
    is_host: bool = False

    @property
    def namespace(self) -> str:
        """The name of its namespace; OTHER for one that the input does not name."""
        return self.labels[NAMESPACE_NAME]

    @property
    def namespace_labels(self) -> dict[str, str]:
        """The labels of its namespace, except the name."""
        return self._under(OF_NAMESPACE, except_key=NAMESPACE_NAME)

    @property
    def account_labels(self) -> dict[str, str]:
        """The labels of its service account."""
        return self._under(OF_ACCOUNT, except_key=ACCOUNT_NAME)

    @cached_property
    def own_labels(self) -> dict[str, str]:
        """The labels of the pod itself."""
        return {key: value for key, value in self.labels.items() if ":" not in key}

    def _under(self, prefix: str, except_key: str) -> dict[str, str]:
        labels = {}
        for key, value in self.labels.items():
            if key.startswith(prefix) and key != except_key:
                labels[key.removeprefix(prefix)] = value
        return labels


def flat_namespace(name: str, labels: Mapping[str, str]) -> dict[str, str]:
    """Return the flat labels that a namespace gives its pods."""
    return {OF_NAMESPACE + key: value for key, value in labels.items()} | {NAMESPACE_NAME: name}


def pod_of(name: str, template: Object, inherited: Mapping[str, str]) -> Pod:
    """Return a pod or a template, which has the ``inherited`` flat labels in addition."""
    account = dig(template, "spec", "serviceAccountName") or "default"
    named_ports = {}
    for port in container_ports(template):
        if port.get("name"):
            named_ports[protocol_of(port), port["name"]] = port["containerPort"]
    return Pod(
        name,
        {**labels_of(template), **inherited, ACCOUNT_NAME: account},
        named_ports,
        declared_ports(template),
        is_host=bool(dig(template, "spec", "hostNetwork")),
    )


def stand_in_name(role: Role, labels: Mapping[str, str], *, is_namespace_known: bool) -> str:
    """Return a name such as ``shop/stand-in/app=backup`` or ``{team=ops}/stand-in/*``."""
    pod = Pod("", labels)
    namespace = pod.namespace
    if pod.namespace_labels and not is_namespace_known:
        namespace = f"{namespace.removeprefix(OTHER)}{{{_listed(pod.namespace_labels)}}}"
    own = {key: value for key, value in labels.items() if not key.startswith(OF_NAMESPACE)}
    return f"{namespace}/{_KINDS[role]}/{_listed(own) or OTHER}"


def namespace_in(name: str) -> str:
    """Return the part of a stand-in's name that describes its namespace."""
    before, brace, _ = name.partition("}")
    return before + brace if brace else name.partition("/")[0]


def _listed(labels: Mapping[str, str]) -> str:
    return ",".join(f"{key.removesuffix(':')}={labels[key]}" for key in sorted(labels))


@dataclass(frozen=True)
class StandIn:
    """A pod to add to the cluster."""

    pod: Pod
    role: Role
    # The directions in which a policy of either input applies to it; none for a peer.
    restricted: frozenset[str] = frozenset()
    # Whether it needs a policy that allows its traffic, because the input's would isolate it.
    needs_policy: bool = False
    # Whether no input has its namespace, which therefore gets the labels that it asks for.
    sets_namespace_labels: bool = False
    # The Services of which it is an endpoint.
    serves: frozenset[str] = frozenset()
    # The workload whose labels differ from its own only by a typo, or "".
    resembles: str = ""

    @property
    def name(self) -> str:
        """Its name in the report."""
        return self.pod.name


@dataclass(frozen=True)
class Choice:
    """The stand-ins of a run; ``names`` are the workloads and Services of either input."""

    stand_ins: tuple[StandIn, ...] = ()
    names: frozenset[str] = frozenset()
    # False if a limit has left out stand-ins that the policies call for.
    is_complete: bool = True

    @cached_property
    def by_name(self) -> dict[str, StandIn]:
        """The stand-ins by their names."""
        return {stand_in.name: stand_in for stand_in in self.stand_ins}

    @cached_property
    def served(self) -> frozenset[str]:
        """The Services whose pods are stand-ins."""
        return frozenset().union(*(stand_in.serves for stand_in in self.stand_ins))
