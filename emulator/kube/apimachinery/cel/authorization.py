"""The ``authorizer`` library (k8s.io/apiserver/pkg/cel/library/authz.go)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

from podwire.emulator.kube.apimachinery.cel.types import Overload, signature
from podwire.emulator.kube.apimachinery.cel.values import CelError

if TYPE_CHECKING:
    from collections.abc import Callable


class Attributes(NamedTuple):
    """May ``user`` do this?  An empty ``user`` is the one of the request, "" of a path none."""

    user: str = ""
    path: str = ""
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""


@dataclass(frozen=True, slots=True)
class Decision:
    """The answer."""

    allowed: bool
    reason: str = ""
    cel_type: ClassVar[str] = "kubernetes.authorization.Decision"


class Check(NamedTuple):
    """An authorization request without its verb; ``cel_type`` is the stage of the builder."""

    decide: Callable[[Attributes, str], Decision]
    attributes: Attributes
    cel_type: str
    # What the request itself is about.
    request: Attributes = Attributes()

    def cel_member(self, name: str) -> Any:
        """``authorizer.requestResource``."""
        if name != "requestResource" or not self.cel_type.endswith("Authorizer"):
            raise CelError(f"no such key: {name}")
        return self._replace(attributes=self.request, cel_type=_RESOURCE)


_PREFIX = "kubernetes.authorization."
_RESOURCE = f"{_PREFIX}ResourceCheck"


def authorizer(decide: Callable[[Attributes, str], Decision], request: Attributes) -> Check:
    """The value of the variable."""
    return Check(decide, Attributes(), f"{_PREFIX}Authorizer", request)


def _with(field: str, kind: str) -> Callable[[Check, str], Check]:
    def run(check: Check, text: str) -> Check:
        attributes = check.attributes._replace(**{field: text})
        return check._replace(attributes=attributes, cel_type=_PREFIX + kind)

    return run


def _service_account(check: Check, namespace: str, name: str) -> Check:
    user = f"system:serviceaccount:{namespace}:{name}"
    return check._replace(attributes=check.attributes._replace(user=user))


def overloads() -> list[Overload]:
    """All of them."""
    return [
        signature("Authorizer.path(string) PathCheck", _with("path", "PathCheck")),
        signature("Authorizer.group(string) GroupCheck", _with("group", "GroupCheck")),
        signature("Authorizer.serviceAccount(string, string) Authorizer", _service_account),
        signature("GroupCheck.resource(string) ResourceCheck", _with("resource", "ResourceCheck")),
        *(
            signature(f"ResourceCheck.{field}(string) ResourceCheck", _with(field, "ResourceCheck"))
            for field in ("subresource", "namespace", "name")
        ),
        *(
            signature(
                f"{kind}.check(string) Decision", lambda c, verb: c.decide(c.attributes, verb)
            )
            for kind in ("PathCheck", "ResourceCheck")
        ),
        signature("Decision.allowed() bool", lambda decision: decision.allowed),
        signature("Decision.reason() string", lambda decision: decision.reason),
        signature("Decision.errored() bool", lambda decision: False),
        signature("Decision.error() string", lambda decision: ""),
    ]
