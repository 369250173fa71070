"""What completion can look up, and the candidates that several commands share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from podwire.emulator.kube.client.resource import NAMESPACES

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind


class Sources(Protocol):
    """Synchronous lookups without side effects; what cannot be read is empty."""

    def commands(self, prefix: str) -> Iterable[str]:
        """Return at least the commands, builtins and functions that begin with ``prefix``."""

    def aliases(self) -> Mapping[str, str]:
        """Return the shell's aliases."""

    def files(self, directory: str) -> Iterable[str]:
        """Return the names in a directory as it was typed; those of directories end with "/"."""

    def machines(self) -> Iterable[str]:
        """Return the names of the nodes, clients and routers."""

    def resources(self) -> Sequence[Kind]:
        """Return the kinds that the API server serves, the core group's first."""

    def namespace(self) -> str:
        """Return the namespace of kubectl's current context."""

    def objects(self, resource: Resource, namespace: str) -> Iterable[str]:
        """Return the names of objects; ``namespace`` applies only to a namespaced resource."""


def head_of(word: str, separators: str) -> str:
    """Return a word up to and including its last separator."""
    return word[: max(map(word.rfind, separators)) + 1]


def paths(word: str, sources: Sources) -> list[str]:
    """Return the paths in a word's directory; hidden ones only after a dot."""
    directory = head_of(word, "/")
    shows_hidden = word[len(directory) :].startswith(".")
    names = sources.files(directory)
    return [directory + name for name in names if shows_hidden or not name.startswith(".")]


def namespaces(sources: Sources) -> Iterable[str]:
    """Return the names of the namespaces."""
    return sources.objects(NAMESPACES, "")


def object_names(type_name: str, namespace: str, sources: Sources) -> Iterable[str]:
    """Return the names of the objects of a type such as ``po``; none for an unknown type."""
    kind = next((each for each in sources.resources() if each.is_called(type_name)), None)
    return () if kind is None else sources.objects(kind.resource, namespace)


def references(word: str, namespace: str, sources: Sources) -> list[str]:
    """Return the candidates for a word of the form ``TYPE/NAME``."""
    type_name = word.partition("/")[0]
    return [f"{type_name}/{name}" for name in object_names(type_name, namespace, sources)]


def first_matching(word: str, *groups: Iterable[str]) -> list[str]:
    """Return the candidates of the first group that has any for a word."""
    for group in groups:
        if found := [each for each in group if each.startswith(word)]:
            return found
    return []
