"""Remembers what a reconcile has derived from each of many objects; pure.

In a rollout, a workload or Service is reconciled again and again, and few of its pods have changed
in between.  Informers replace an object instead of modifying it, so its identity is its version.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object


class SeenVersions[Result]:
    """The results for the objects of the last call, which limits its size."""

    def __init__(self) -> None:
        # By the identity of the object, which is kept so that no other can get the same one.
        self._results: dict[int, tuple[Object, Result]] = {}
        self._inputs: object = None

    def map(
        self, derive: Callable[[Object], Result], objects: Iterable[Object], inputs: object
    ) -> list[Result]:
        """Return ``derive`` of each object, and call it only for the new and changed ones.

        ``inputs`` is everything else that the results depend on.
        """
        known = self._results if inputs == self._inputs else {}
        entries = [known.get(id(obj)) or (obj, derive(obj)) for obj in objects]
        self._results, self._inputs = {id(entry[0]): entry for entry in entries}, inputs
        return [result for _, result in entries]
