"""The workloads of other nodes, which matter to felix only as members of IP sets; pure.

A changed workload is matched against the selectors that its labels can satisfy, whatever the number
of workloads.  New sets share one scan of all workloads; a profile's new labels rescan those with
that profile.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.kube.apimachinery.label_index import SelectorsByLabel
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from podwire.agents.calico.felix.core.model import Endpoint
    from podwire.agents.calico.resources.selector import Selector


class Selection(NamedTuple):
    """What a set holds: the addresses of selected endpoints, or with ``port`` their named ports."""

    selector: Selector
    protocol: str = ""
    port: str = ""

    def members(self, endpoint: Endpoint, labels: Mapping[str, str]) -> list[str]:
        """Return the members that an endpoint adds, as ``ipset list`` prints them."""
        if not self.selector.matches(labels):
            return []
        addresses = [format_ip(ip) for ip in endpoint.addresses]
        if not self.port:
            return addresses
        return [
            f"{address},{self.protocol}:{named.port}"
            for named in endpoint.ports
            if (named.name, named.protocol) == (self.port, self.protocol)
            for address in addresses
        ]


class _Set(NamedTuple):
    selection: Selection
    # The number of endpoints by member: a reassigned address briefly has two.
    holders: Counter[str]


def _by_label(selections: Iterable[tuple[str, Selection]]) -> SelectorsByLabel[str]:
    """Index the names of sets by the labels that their selectors require."""
    return SelectorsByLabel([(name, each.selector.required_labels) for name, each in selections])


class Elsewhere:
    """Tracks the members that other nodes' workloads add to the IP sets of this node's rules."""

    def __init__(self) -> None:
        self._endpoints: dict[str, Endpoint] = {}
        self._labels: dict[str, Mapping[str, str]] = {}
        self._keys_by_profile: dict[str, set[str]] = {}
        self._sets: dict[str, _Set] = {}
        # Built on demand, so that a series of new policies does not rebuild it for each.
        self._set_names: SelectorsByLabel[str] | None = None
        # By set, the members that came or went since it was last emptied.
        self.changed: dict[str, set[str]] = {}

    def put(self, key: str, endpoint: Endpoint | None) -> None:
        """Note an endpoint with its own labels, or that there is none at a key."""
        old = self._endpoints.get(key)
        if endpoint == old:
            return
        if old is not None:
            self._count([self._endpoints.pop(key)], -1)
            for profile in set(old.profiles):
                self._keys_by_profile[profile].remove(key)
                if not self._keys_by_profile[profile]:
                    del self._keys_by_profile[profile]
        if endpoint is not None:
            self._endpoints[key] = endpoint
            self._count([endpoint], 1)
            for profile in endpoint.profiles:
                self._keys_by_profile.setdefault(profile, set()).add(key)

    def label(self, profile: str, labels: Mapping[str, str]) -> None:
        """Note the labels that a profile gives its endpoints; none if it is gone."""
        if labels == self._labels.get(profile, {}):
            return
        endpoints = [self._endpoints[key] for key in self._keys_by_profile.get(profile, ())]
        self._count(endpoints, -1)
        if labels:
            self._labels[profile] = labels
        else:
            del self._labels[profile]
        self._count(endpoints, 1)

    def select(self, selections: Mapping[str, Selection]) -> None:
        """Keep these sets and no others; a name always denotes the same selection."""
        if selections.keys() == self._sets.keys():
            return
        for name in self._sets.keys() - selections.keys():
            del self._sets[name]
            self.changed.pop(name, None)
        new = {name: selections[name] for name in selections if name not in self._sets}
        self._sets |= {name: _Set(selection, Counter()) for name, selection in new.items()}
        self._set_names = None

        new_names = _by_label(new.items())
        for endpoint in self._endpoints.values() if new else ():
            labels = self._labels_of(endpoint)
            for name in new_names.candidates(labels):
                selection, holders = self._sets[name]
                holders.update(selection.members(endpoint, labels))

    def members(self, name: str) -> Collection[str]:
        """Return the members of a set; none if it selects no endpoints."""
        return self._sets[name].holders if name in self._sets else ()

    def _labels_of(self, endpoint: Endpoint) -> dict[str, str]:
        labels: dict[str, str] = {}
        for profile in endpoint.profiles:
            labels |= self._labels.get(profile, {})
        return labels | endpoint.labels

    def _count(self, endpoints: Iterable[Endpoint], step: int) -> None:
        if self._set_names is None:
            self._set_names = _by_label((name, each.selection) for name, each in self._sets.items())
        for endpoint in endpoints if self._sets else ():
            labels = self._labels_of(endpoint)
            for name in self._set_names.candidates(labels):
                selection, holders = self._sets[name]
                for member in selection.members(endpoint, labels):
                    holders[member] += step
                    if not holders[member]:
                        del holders[member]
                    self.changed.setdefault(name, set()).add(member)
