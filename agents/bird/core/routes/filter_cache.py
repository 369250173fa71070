"""A cache of filter results, shared by all exporters of a table.

A node of a mesh exports the same few routes to each of its peers, and a reflector exports each
client's to all others: the result of one filter for one route is computed once for a hundred peers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.filters.evaluation import FilterVerdict, finish, specialise
from podwire.agents.bird.core.path import filter_context
from podwire.agents.bird.core.routes.export import exported_attributes

if TYPE_CHECKING:
    from podwire.agents.bird.core.config import ChannelConfig, NextHopRule
    from podwire.agents.bird.core.filters.language import Filter
    from podwire.agents.bird.core.messages.attributes import Attrs
    from podwire.agents.bird.core.net import Afi
    from podwire.agents.bird.core.path import NextHop, Path
    from podwire.agents.bird.core.routes.export import ExportContext

# Results kept: a reflector's routes in one burst times its filters, and the kernel's.
MAX_RESULTS: Final = 4096
# Export contexts a result keeps attributes for: a node's peers have a handful in common, but
# neighbours on one link have one each.
MAX_CONTEXTS: Final = 16


class FilterResult:
    """The result of one filter for one route as it is now."""

    __slots__ = ("_attributes", "_filter", "_path", "nexthops", "verdict")

    def __init__(self, filter_: Filter, path: Path, afi: Afi, key: bytes) -> None:
        # Both objects are kept alive, so that no other object can get their ids.
        self._filter = filter_
        self._path = path
        self.nexthops: tuple[NextHop, ...] = path.nexthops
        self.verdict: FilterVerdict = finish(
            specialise(filter_, path.attrs, filter_context(path)), afi, key
        )
        self._attributes: dict[tuple[ExportContext, NextHopRule], Attrs] = {}

    def attributes_for(self, context: ExportContext, config: ChannelConfig) -> Attrs | None:
        """The attributes to send to a peer; None if the filter rejects the route."""
        if not self.verdict.accept:
            return None
        name = (context, config.next_hop)
        attrs = self._attributes.get(name)
        if attrs is None:
            if len(self._attributes) >= MAX_CONTEXTS:
                self._attributes.clear()
            attrs = exported_attributes(self.verdict, self._path, context, config)
            self._attributes[name] = attrs
        return attrs


class FilterCache:
    """The results for one table's routes."""

    __slots__ = ("_results",)

    def __init__(self) -> None:
        self._results: dict[tuple[int, int, bytes], FilterResult] = {}

    def of(self, filter_: Filter, path: Path, afi: Afi, key: bytes) -> FilterResult:
        """The result for one network; computed again when the path has other next hops."""
        name = (id(filter_), id(path), key)
        known = self._results.get(name)
        if known is None or known.nexthops is not path.nexthops:
            if len(self._results) >= MAX_RESULTS:
                self._results.clear()
            known = self._results[name] = FilterResult(filter_, path, afi, key)
        return known
