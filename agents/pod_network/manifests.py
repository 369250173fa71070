"""How ``podwire reach`` reads the objects of one kind from users' manifests."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.text.typos import similar

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class Reading(NamedTuple):
    """The result for one object.

    ``object`` is what the cluster gets, if anything.  ``problems`` are "field.path: message".
    ``unenforced`` names the parts that have no effect here, and ``selects`` takes a pod and its
    namespace's labels and returns whether they may apply to it; None stands for every pod.
    ``original`` is the kind and name of the object from which a controller generates this one.
    """

    object: Object | None = None
    problems: Sequence[str] = ()
    unenforced: Sequence[str] = ()
    selects: Callable[[Object, Mapping[str, str]], bool] | None = None
    warnings: Sequence[str] = ()
    original: tuple[str, str] | None = None


class ManifestKind(NamedTuple):
    """A kind in one version.  ``read`` is None if the kind cannot affect connections."""

    api_version: str
    kind: str
    namespaced: bool
    read: Callable[[Object], Reading] | None


def unknown_field(path: str, key: str, known: Iterable[str]) -> str:
    """Return the problem of an unknown key, with the known one that it resembles."""
    meant = similar(key, known)
    return f"{path}: unknown field" + (f"; did you mean {meant}?" if meant else "")
