"""Recognizes the objects of Helm releases, and the records in which Helm stores their revisions."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Object

# Helm accepts no other names, and these need no quoting in a shell.
_NAME: Final = r"[a-z0-9][a-z0-9.-]*"
# The key under which Helm's storage drivers keep a revision.
_RECORD: Final = rf"sh\.helm\.release\.v1\.({_NAME})\.v(\d+)"


class Release(NamedTuple):
    """An installation of a chart."""

    name: str
    namespace: str

    def __str__(self) -> str:
        prefix = "" if self.namespace == "default" else f"{self.namespace}/"
        return f"Helm release {prefix}{self.name}"

    @property
    def rollback(self) -> str:
        """The command that returns to the previous revision."""
        option = "" if self.namespace == "default" else f" -n {self.namespace}"
        return f"helm rollback {self.name}{option}"


class Revision(NamedTuple):
    """The result of one installation, upgrade or rollback."""

    release: Release
    number: int


def release_of(obj: Object) -> Release | None:
    """Return the release that has installed an object, or None."""
    annotations = dig(obj, "metadata", "annotations") or {}
    name = annotations.get("meta.helm.sh/release-name")
    if not name:
        return None
    release = Release(name, annotations.get("meta.helm.sh/release-namespace", ""))
    return release if all(re.fullmatch(_NAME, part) for part in release) else None


def revision_in(obj: Object) -> Revision | None:
    """Return the revision that a Secret or ConfigMap stores; the journal hides its labels."""
    if obj["kind"] not in ("Secret", "ConfigMap"):
        return None
    found = re.fullmatch(_RECORD, name_of(obj))
    return Revision(Release(found[1], namespace_of(obj)), int(found[2])) if found else None
