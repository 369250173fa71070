"""Reads kustomizations: what they include, and whether they change it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.reach.inputs import files, kinds
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.kube.apimachinery.objects import Object

FILE_NAMES: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
# The kustomizations that one kustomization can include, directly or not.
MAX_INCLUDED: Final = 10_000
_GROUP: Final = "kustomize.config.k8s.io/"
_LISTS: Final = ("resources", "bases", "components")
# The fields that change nothing that Podwire reads.
_WITHOUT_EFFECT: Final = (
    "apiVersion", "kind", "metadata", "images", "secretGenerator", "generatorOptions",
    "sortOptions",
)  # fmt: skip


@dataclass(frozen=True)
class Kustomization:
    """A kustomization file and its fields."""

    file: Path
    fields: dict[str, Any]

    @property
    def directory(self) -> Path:
        """The directory to build, as the user would write it."""
        return self.file.parent

    @property
    def is_component(self) -> bool:
        """Whether it is an optional part of other kustomizations."""
        return self.fields.get("kind") == "Component"

    @property
    def entries(self) -> list[str]:
        """The files, directories and URLs that it includes."""
        entries: list[str] = []
        for field in _LISTS:
            entries += map(str, items(self.fields, field))
        return entries

    @property
    def changes(self) -> list[str]:
        """The fields that can change objects, except ``namespace``."""
        changes = []
        for field, value in self.fields.items():
            is_list = field in _LISTS and isinstance(value, list)
            if value and not is_list and field not in (*_WITHOUT_EFFECT, "namespace"):
                changes.append(str(field))
        return changes

    def patches(self, field: str) -> list[Any] | None:
        """Return the parsed patches of a field, or None if one is unreadable or has options."""
        patches: list[Any] = []
        for entry in items(self.fields, field):
            text, path = dig(entry, "patch"), dig(entry, "path")
            if isinstance(entry, str):
                text, path = (entry, None) if ":" in entry else (None, entry)
            try:
                if path and (file := self.directory / str(path)).is_file():
                    text = files.read_file(file, is_named=True).text
                if not isinstance(text, str) or dig(entry, "options"):
                    return None
                patches += load_yaml(text, repeated_keys=True)
            except OSError, UsageError:
                return None
        return patches or None


def load(file: Path) -> Kustomization | None:
    """Return the kustomization in a file, or None if it is another file; raises UsageError."""
    if file.name not in FILE_NAMES or not file.is_file():
        return None
    text = files.read_file(file, is_named=True).text
    try:
        documents = [each for each in load_yaml(text, repeated_keys=True) if each is not None]
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
    fields = documents[0] if documents else {}
    if not isinstance(fields, dict):
        raise UsageError(f"{file}: expected a kustomization, with fields such as resources")
    # Flux has an object of the same kind, which is often stored under the same name.
    if "spec" in fields and not str(fields.get("apiVersion")).startswith(_GROUP):
        return None
    return Kustomization(file, fields)


def in_directory(directory: Path) -> Kustomization | None:
    """Return the kustomization of a directory, if it has one."""
    for name in FILE_NAMES:
        if kustomization := load(directory / name):
            return kustomization
    return None


def with_included(top: Kustomization) -> dict[Path, Kustomization]:
    """Return a kustomization and all local ones that it includes, by their real directories."""
    found = {files.real(top.directory): top}
    pending = [top]
    while pending:
        including = pending.pop()
        for entry in including.entries:
            directory = including.directory / entry
            if not files.is_directory(str(directory)) or files.real(directory) in found:
                continue
            if included := in_directory(files.shortened(directory)):
                found[files.real(directory)] = included
                pending.append(included)
        if len(found) > MAX_INCLUDED:
            raise UsageError(f"{top.file}: includes more than {MAX_INCLUDED} kustomizations")
    return found


def is_in_namespace(obj: Object, namespace: str, default: str) -> bool:
    """Return whether setting a kustomization's ``namespace`` leaves an object as it is read."""
    if obj["kind"] == "Namespace":
        return bool(dig(obj, "metadata", "name") == namespace)
    # kustomize also updates references to service accounts and Services.
    references = [*items(obj, "subjects"), dig(obj, "spec", "service")]
    for webhook in items(obj, "webhooks"):
        references.append(dig(webhook, "clientConfig", "service"))
    for reference in references:
        if dig(reference, "namespace") not in (None, namespace):
            return False
    known = kinds.known_kinds().get((obj["apiVersion"], obj["kind"]))
    if known and not known.namespaced:
        return True
    return (dig(obj, "metadata", "namespace") or default) == namespace
