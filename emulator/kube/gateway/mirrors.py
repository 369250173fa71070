"""Resolves the RequestMirror filters of a rule and of its backends."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.gateway.references import Backend

_PERCENT: Final = 100


class FilterPlace(NamedTuple):
    """Where a filter is in its rule; ``backend_index`` is None for the rule's own filters."""

    backend_index: int | None
    filter_index: int

    @property
    def path(self) -> tuple[str | int, ...]:
        """The keys that lead from the rule to the filter."""
        if self.backend_index is None:
            return "filters", self.filter_index
        return "backendRefs", self.backend_index, "filters", self.filter_index

    def __str__(self) -> str:
        backend = "" if self.backend_index is None else f"backendRefs[{self.backend_index}]."
        return f"{backend}filters[{self.filter_index}]"


class Mirror(NamedTuple):
    """A backend that gets copies of ``numerator`` out of ``denominator`` requests."""

    place: FilterPlace
    backend: Backend
    numerator: int
    denominator: int

    @property
    def share(self) -> float:
        """The fraction of the requests that reach the filter and are copied."""
        return min(1.0, self.numerator / self.denominator)


def filters_of(rule: Object) -> Iterator[tuple[FilterPlace, Object]]:
    """Yield the filters of a rule, and then those of each of its backends."""
    for filter_index, rule_filter in enumerate(items(rule, "filters")):
        yield FilterPlace(None, filter_index), rule_filter
    for backend_index, backend in enumerate(items(rule, "backendRefs")):
        for filter_index, backend_filter in enumerate(items(backend, "filters")):
            yield FilterPlace(backend_index, filter_index), backend_filter


def mirrors_of(rule: Object, resolve: Callable[[Object], Backend]) -> tuple[Mirror, ...]:
    """Return all mirrors of a well-formed rule; ``resolve`` takes a ``backendRef``."""
    mirrors = []
    for place, each_filter in filters_of(rule):
        settings = each_filter.get("requestMirror")
        if settings is None:
            continue
        fraction = settings.get("fraction") or {"numerator": settings.get("percent", _PERCENT)}
        numerator, denominator = fraction["numerator"], fraction.get("denominator", _PERCENT)
        mirrors.append(Mirror(place, resolve(settings["backendRef"]), numerator, denominator))
    return tuple(mirrors)
