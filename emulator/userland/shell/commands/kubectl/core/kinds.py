"""The kinds that an API server serves, and how a command line names them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.resource import Resource

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class UnknownKindError(UsageError):
    """A manifest's object is of a kind that the server does not serve."""


class Kind(NamedTuple):
    """A kind with the other names that people use for it."""

    resource: Resource
    singular: str
    short_names: tuple[str, ...]
    categories: tuple[str, ...]
    verbs: frozenset[str]
    # The less preferred versions that serve it too.
    other_versions: tuple[str, ...] = ()

    @property
    def shown(self) -> str:
        """``deployment.apps``, as messages name it."""
        group = self.resource.group
        return f"{self.singular}.{group}" if group else self.singular

    @property
    def short_name(self) -> str:
        """``deploy``: old releases of kubectl put it before names."""
        return self.short_names[0] if self.short_names else self.singular

    def path_of(self, obj: Object, subresource: str = "") -> str:
        """Return the URL path of an object of this kind."""
        metadata = obj["metadata"]
        return self.resource.path(metadata.get("namespace", ""), metadata["name"], subresource)

    def is_called(self, name: str) -> bool:
        """Whether ``name`` means this kind: pods, pod, po, deployments.apps, deployment.v1.apps."""
        resource = self.resource
        first, _, group = name.lower().partition(".")
        groups = ("", resource.group, f"{resource.version}.{resource.group}".rstrip("."))
        names = (resource.plural, self.singular, resource.kind.lower(), *self.short_names)
        return first in names and group in groups


def read_discovery(document: Mapping[str, Any]) -> list[Kind]:
    """The kinds of an APIGroupDiscoveryList, each in the most preferred version that has it."""
    found: list[Kind] = []
    for group in document.get("items") or ():
        name = group["metadata"].get("name", "")
        seen: dict[str, int] = {}
        for version in group.get("versions") or ():
            for row in version.get("resources") or ():
                if (at := seen.get(row["resource"])) is not None:
                    others = (*found[at].other_versions, version["version"])
                    found[at] = found[at]._replace(other_versions=others)
                if at is not None or not row.get("responseKind"):
                    continue
                seen[row["resource"]] = len(found)
                kind = row["responseKind"]["kind"]
                namespaced = row["scope"] == "Namespaced"
                found.append(
                    Kind(
                        Resource(name, version["version"], row["resource"], kind, namespaced),
                        row.get("singularResource") or kind.lower(),
                        tuple(row.get("shortNames") or ()),
                        tuple(row.get("categories") or ()),
                        frozenset(row.get("verbs") or ()),
                    )
                )
    return found


class Selection(NamedTuple):
    """Objects of one kind that a command line names; without ``names`` all of them."""

    kind: Kind
    names: tuple[str, ...] = ()


def find(kinds: Iterable[Kind], name: str) -> Kind:
    """The kind of that name; raises UsageError."""
    for kind in kinds:
        if kind.is_called(name):
            return kind
    raise UsageError(f'the server doesn\'t have a resource type "{name}"')


def of_object(kinds: Iterable[Kind], obj: Mapping[str, Any], where: str) -> Kind:
    """The kind of a manifest's object, in its version if that is served; raises UsageError."""
    version, name = obj.get("apiVersion") or "", obj.get("kind") or ""
    for field, value in (("apiVersion", version), ("kind", name)):
        if not value:
            raise UsageError(f'error validating "{where}": error validating data: {field} not set')
    group = version.partition("/")[0] if "/" in version else ""
    same_name = [kind for kind in kinds if kind.resource.kind == name]
    for kind in same_name:
        if kind.resource.group == group:
            if (own := version.rpartition("/")[2]) in kind.other_versions:
                return kind._replace(resource=kind.resource._replace(version=own))
            return kind
    raise UnknownKindError(
        f'resource mapping not found for name: "{(obj.get("metadata") or {}).get("name", "")}" '
        f'namespace: "{(obj.get("metadata") or {}).get("namespace", "")}" from "{where}": no '
        f'matches for kind "{name}" in version "{version}"\nensure CRDs are installed first'
    )


def select(kinds: Sequence[Kind], words: Sequence[str]) -> list[Selection]:
    """What ``pods``, ``pods,services``, ``all``, ``pod NAME …`` and ``pod/NAME svc/NAME`` select.

    Raises UsageError.
    """
    if any("/" in word for word in words):
        pairs = []
        for word in words:
            type_name, slash, name = word.partition("/")
            if not (slash and type_name and name) or "/" in name:
                raise UsageError(
                    "there is no need to specify a resource type as a separate argument when "
                    "passing arguments in resource/name form (e.g. 'kubectl get resource/<name>' "
                    "instead of 'kubectl get resource resource/<name>'"
                )
            pairs.append(Selection(find(kinds, type_name), (name,)))
        return pairs
    chosen: list[Kind] = []
    for name in words[0].split(","):
        of_category = [kind for kind in kinds if name in kind.categories and "list" in kind.verbs]
        chosen += of_category or [find(kinds, name)]
    return [Selection(kind, tuple(words[1:])) for kind in dict.fromkeys(chosen)]
