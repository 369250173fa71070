"""Policy rules: matching a request, and testing whether rules cover other rules.

Sources: k8s.io/kubernetes pkg/apis/rbac/v1/evaluation_helpers.go, k8s.io/component-helpers
auth/rbac/validation/policy_comparator.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.agents.apiserver.rbac.core.attributes import Attributes
    from podwire.emulator.kube.apimachinery.objects import Object

ALL: Final = "*"


class Rule(NamedTuple):
    """A PolicyRule: ``urls`` are its nonResourceURLs, ``names`` its resourceNames."""

    verbs: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    urls: tuple[str, ...] = ()

    @classmethod
    def of(cls, obj: Object) -> Rule:
        """The rule of an API object."""
        return cls._make([tuple(obj.get(field) or ()) for field in _FIELDS])

    def to_object(self) -> Object:
        """The same as an API object; empty lists are left out."""
        return {field: list(each) for field, each in zip(_FIELDS, self, strict=True) if each}

    def allows(self, attributes: Attributes) -> bool:
        """Whether a request fits."""
        if attributes.verb not in self.verbs and ALL not in self.verbs:
            return False
        if attributes.path:
            return any(_url_covers(url, attributes.path) for url in self.urls)
        return (
            (attributes.group in self.groups or ALL in self.groups)
            and _has_resource(self.resources, attributes.full_resource)
            and (not self.names or attributes.name in self.names)
        )

    def covers(self, part: Rule) -> bool:
        """Whether it allows all that ``part`` allows, which is one of ``parts``."""
        return (
            _has(self.verbs, part.verbs)
            and _has(self.groups, part.groups)
            and all(_has_resource(self.resources, each) for each in part.resources)
            and (not self.names or (bool(part.names) and set(part.names) <= set(self.names)))
            and all(any(_url_covers(url, each) for url in self.urls) for each in part.urls)
        )

    def parts(self) -> Iterator[Rule]:
        """The same as rules with one verb, group, resource and name each, or one verb and URL."""
        for group in self.groups:
            for resource in self.resources:
                for verb in self.verbs:
                    for name in self.names or ("",):
                        yield Rule((verb,), (group,), (resource,), (name,) if name else ())
        for url in self.urls:
            for verb in self.verbs:
                yield Rule((verb,), urls=(url,))

    def __str__(self) -> str:
        """As upstream prints it: ``{APIGroups:[""], Resources:["pods"], Verbs:["get"]}``."""
        shown = (
            ("APIGroups", self.groups),
            ("Resources", self.resources),
            ("NonResourceURLs", self.urls),
            ("ResourceNames", self.names),
            ("Verbs", self.verbs),
        )
        return "{" + ", ".join(f"{key}:{quoted(each)}" for key, each in shown if each) + "}"


_FIELDS: Final = ("verbs", "apiGroups", "resources", "resourceNames", "nonResourceURLs")
EVERYTHING: Final = (Rule((ALL,), (ALL,), (ALL,)), Rule((ALL,), urls=(ALL,)))


def quoted(texts: Iterable[str]) -> str:
    """``%q`` of a ``[]string``."""
    return f"[{' '.join(map(quote, texts))}]"


def rules_of(role: Object) -> tuple[Rule, ...]:
    """The rules of a Role or ClusterRole."""
    return tuple(Rule.of(each) for each in items(role, "rules") if isinstance(each, dict))


def missing(held: Sequence[Rule], wanted: Iterable[Rule]) -> list[Rule]:
    """What ``wanted`` allows and ``held`` does not, with the verbs of one thing together."""
    lacking: dict[Rule, list[str]] = {}
    for rule in wanted:
        for part in rule.parts():
            if not any(each.covers(part) for each in held):
                # Upstream joins the verbs of resources, not those of URLs.
                key = part if part.urls else part._replace(verbs=())
                lacking.setdefault(key, []).extend(part.verbs)
    return [key._replace(verbs=tuple(verbs)) for key, verbs in lacking.items()]


def _has(held: tuple[str, ...], wanted: tuple[str, ...]) -> bool:
    return ALL in held or set(wanted) <= set(held)


def _has_resource(held: tuple[str, ...], wanted: str) -> bool:
    """``pods/log`` is in ``pods/log``, ``*/log`` and ``*``."""
    if wanted in held or ALL in held:
        return True
    _, slash, subresource = wanted.partition("/")
    return bool(slash) and f"*/{subresource}" in held


def _url_covers(held: str, wanted: str) -> bool:
    """``/api/*`` has all that begins with ``/api/``."""
    return held == wanted or (held.endswith(ALL) and wanted.startswith(held.rstrip(ALL)))
