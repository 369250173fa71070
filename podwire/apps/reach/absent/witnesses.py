"""Adds the stand-ins that make each changed rule visible in a diff; pure.

A connection can only change if the ingress rules of its target or the egress rules of its source
treat it differently.  One side then allows it, either by a rule that the other side lacks, or
because it does not isolate the pod.  Each of these is a *change*.  Its *witness* is a subject, a
peer and a port that the change allows, and that no rule of the other side does.

For ``from: app=a,tier=x`` widened to ``from: app=a``, the subject is the policy's pod, and the peer
is a pod with only the label ``app=a``.  A peer stand-in allows all of its own traffic, so nothing
can hide the difference.  The search prefers the pods that exist, then a new peer, and then a new
subject.  It is exhaustive, so two sets of NetworkPolicies that differ for any pods have a witness,
provided that absent pods have the named ports of ``Population.named_ports_for``.

Other policies have an order, which is not modeled.  The rules of each are compared on their own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.absent.labels import SearchLimitError, find_labels
from podwire.apps.reach.absent.model import Pod
from podwire.apps.reach.absent.rules import EVERY_POD, Rule, Scope
from podwire.apps.reach.core.ends import RESERVED
from podwire.apps.reach.core.ranges import ALL_ADDRESSES, ALL_PORTS, partition

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.absent.labels import Terms
    from podwire.apps.reach.absent.model import PortName
    from podwire.apps.reach.absent.population import Member, Place, Population
    from podwire.emulator.kube.apimachinery.labels import Selector

_OPPOSITE: Final = {"ingress": "egress", "egress": "ingress"}
# Marks the keys of the peer when one search finds the labels of both pods.
_OF_PEER: Final = "peer "


class _Change(NamedTuple):
    """A rule that only one side has; if ``is_implied``, that side lacks the subject's policy."""

    side: int  # 0 is the base of the diff, and 1 the input
    rule: Rule
    is_implied: bool = False


def add_witnesses(population: Population) -> None:
    """Add stand-ins for the changes between the two sides of a population."""
    searches = [_Search(population, change) for change in _changes(population)]
    found = [search.run(combines_subjects=False) for search in searches]
    if any(found):
        return
    # A pod that two unrelated policies select is far-fetched, unless nothing else differs.
    for search in searches:
        if search.run(combines_subjects=True):
            return


def _changes(population: Population) -> Iterator[_Change]:
    for side in (1, 0):
        own, other = population.sides[side].rules, population.sides[1 - side].rules
        for rule in sorted(set(own.all) - set(other.all), key=repr):
            yield _Change(side, rule)
        for direction in _OPPOSITE:
            scope = Scope("", direction)
            for subject in sorted(other.subjects(scope).keys() - own.subjects(scope).keys()):
                everything = Rule(scope, subject, EVERY_POD, ALL_ADDRESSES, ALL_PORTS)
                yield _Change(side, everything, is_implied=True)


class _Search:
    """The search for the witness of one change."""

    def __init__(self, population: Population, change: _Change) -> None:
        self._population = population
        self._side, self._rule, self._is_implied = change
        self._scope = change.rule.scope
        self._own = population.sides[change.side].rules
        self._other = population.sides[1 - change.side].rules
        # The named ports of a new subject and of a new peer; a rule looks up its destination's.
        self._subject_ports = population.named_ports_for(change.rule.subject)
        self._peer_ports = population.named_ports_for(change.rule.peer)

    def run(self, *, combines_subjects: bool) -> bool:
        """Return whether there is a witness, and add the stand-ins that it needs."""
        try:
            subjects = list(self._subjects())
            if any(map(self._has_peer, subjects)) or any(map(self._add_peer, subjects)):
                return True
            if any(map(self._differs_for_outside, subjects)):
                return True
            return self._add_subject(combines_subjects=combines_subjects)
        except SearchLimitError:
            self._population.is_complete = False
            return False

    # With a subject that exists

    def _visible(self, selector: Selector) -> Iterator[Member]:
        """Yield the members that match on the change's side, and have rows in the report."""
        for member in self._population.members:
            pod = member.versions[self._side]
            if pod and pod.name and not pod.is_host and selector.matches(pod.labels):
                yield member

    def _versions(self, member: Member) -> tuple[Pod, Pod | None]:
        """Return a member on the change's side, which must have it, and on the other side."""
        own = member.versions[self._side]
        assert own is not None
        return own, member.versions[1 - self._side]

    def _subjects(self) -> Iterator[Member]:
        """Yield the members that the change applies to, unless the other side allows everything."""
        for member in self._visible(self._rule.subject):
            own, other = self._versions(member)
            if member.role == "peer" or (other and self._other.is_unrestricted(other, self._scope)):
                continue
            if not self._is_implied or self._own.is_unrestricted(own, self._scope):
                yield member

    def _has_peer(self, subject: Member) -> bool:
        """Return whether the connection between a subject and some member differs."""
        if self._rule.peer is None:
            return False
        own_subject, other_subject = self._versions(subject)
        peers_scope = Scope("", _OPPOSITE[self._scope.direction])
        for peer in self._visible(self._rule.peer):
            own_peer, other_peer = self._versions(peer)
            if own_peer.name == own_subject.name:
                continue
            ports = self._rule.ports_between(own_subject, own_peer) & ALL_PORTS
            if peer.role != "peer":
                ports &= self._own.open_ports(own_peer, own_subject, peers_scope)
            if other_subject and other_peer:
                ports -= self._other.open_ports(other_subject, other_peer, self._scope)
            if ports:
                return True
        return False

    def _add_peer(self, subject: Member) -> bool:
        """Add a peer whose connection with a subject differs; return whether there is one."""
        peer = self._rule.peer
        if peer is None or self._follows_workload(peer):
            return False
        own, other = self._versions(subject)
        rivals = self._other.of(other, self._scope) if other else []
        is_ingress = self._scope.direction == "ingress"
        named_ports = own.named_ports if is_ingress else self._peer_ports
        for covering in self._by_ports(rivals, named_ports):
            forbidden = [rival.peer.requirements for rival in covering if rival.peer is not None]
            if labels := find_pod(self._population, peer.requirements, forbidden):
                self._population.add("peer", labels, self._peer_ports)
                return True
        return False

    def _differs_for_outside(self, subject: Member) -> bool:
        own, other = self._versions(subject)
        rivals = self._other.of(other, self._scope) if other else []
        return any(not covering for covering in self._by_addresses(rivals, own))

    def _by_ports(
        self, rivals: Sequence[Rule], named_ports: Mapping[PortName, int]
    ) -> Iterator[list[Rule]]:
        """Split the change's ports, and yield for each part the rival rules that cover it."""
        ports = [rival.ports_at(named_ports) for rival in rivals]
        for part in partition(self._rule.ports_at(named_ports) & ALL_PORTS, ports):
            yield [rival for rival, own in zip(rivals, ports, strict=True) if own.has(part.first)]

    def _by_addresses(self, rivals: Sequence[Rule], subject: Pod) -> Iterator[list[Rule]]:
        """Split the change's ports and outside addresses, like ``_by_ports``."""
        addresses = self._rule.addresses - RESERVED
        if not addresses:
            return
        named_ports = subject.named_ports if self._scope.direction == "ingress" else {}
        for covering in self._by_ports(rivals, named_ports):
            for part in partition(addresses, [rival.addresses for rival in covering]):
                yield [rival for rival in covering if rival.addresses.has(part.first)]

    def _follows_workload(self, selector: Selector) -> bool:
        """Return whether a selector is for a workload that is added, removed or relabeled."""
        matches = [member.matches(selector) for member in self._population.members]
        return any(map(any, matches)) and not any(map(all, matches))

    # With a new subject

    def _add_subject(self, *, combines_subjects: bool) -> bool:
        """Add a subject, and a peer if it needs one; return whether there are any."""
        if self._follows_workload(self._rule.subject):
            return False
        for terms in self._isolated_subjects(combines_subjects=combines_subjects):
            for place in self._population.places(terms):
                if self._add_subject_in(place, terms):
                    return True
        return False

    def _isolated_subjects(self, *, combines_subjects: bool) -> Iterator[Terms]:
        """Yield the terms under which the change applies to a pod that the other side isolates."""
        terms = self._rule.subject.requirements
        isolating = self._other.subjects(self._scope)
        if self._scope.layer or self._rule.subject in isolating:
            yield terms
            return
        simplest = find_labels(terms)
        for subject in isolating:
            is_related = simplest is not None and subject.matches(simplest)
            if is_related or combines_subjects:
                yield (*terms, *subject.requirements)

    def _add_subject_in(self, place: Place, terms: Terms) -> bool:
        required = (*(place.remaining(terms) or ()), *place.terms)
        # What remains in this namespace of each subject of the other side that can apply.
        rival_subjects: dict[Selector, Terms] = {}
        rivals: list[Rule] = []
        for subject, rules in self._other.subjects(self._scope).items():
            remaining = place.remaining(subject.requirements)
            if remaining is not None and find_labels((*required, *remaining)) is not None:
                rival_subjects[subject] = remaining
                rivals += rules
        forbidden: list[Terms] = []
        if self._is_implied:
            forbidden = _within(
                place, (own.requirements for own in self._own.subjects(self._scope))
            )

        is_ingress = self._scope.direction == "ingress"
        named_ports = self._subject_ports if is_ingress else self._peer_ports
        for peer_place, peer_terms in self._peer_places():
            for covering in self._by_ports(rivals, named_ports):
                pairs = []
                for rival in covering:
                    of_peer = (
                        None
                        if rival.peer is None
                        else peer_place.remaining(rival.peer.requirements)
                    )
                    if of_peer is not None:
                        pairs.append((*rival_subjects[rival.subject], *_for_peer(of_peer)))
                labels = find_labels((*required, *_for_peer(peer_terms)), [*forbidden, *pairs])
                if labels is not None:
                    self._add_pair(labels, place, peer_place)
                    return True

        for covering in self._by_addresses(rivals, Pod("", {}, self._subject_ports)):
            subjects = [rival_subjects[rival.subject] for rival in covering]
            labels = find_labels(required, [*forbidden, *subjects])
            if labels is not None:
                self._population.add("selected", {**labels, **place.labels}, self._subject_ports)
                return True
        return False

    def _peer_places(self) -> Iterator[tuple[Place, Terms]]:
        """Yield each namespace in which the change can have a peer, with the terms that remain."""
        if self._rule.peer is None:
            return
        terms = self._rule.peer.requirements
        for place in self._population.places(terms):
            yield place, (*(place.remaining(terms) or ()), *place.terms)

    def _add_pair(self, labels: Mapping[str, str], place: Place, peer_place: Place) -> None:
        """Add a subject, and its peer unless a member will do."""
        subject, peer = dict(place.labels), dict(peer_place.labels)
        for key, value in labels.items():
            if key.startswith(_OF_PEER):
                peer[key.removeprefix(_OF_PEER)] = value
            else:
                subject[key] = value
        self._population.add("selected", subject, self._subject_ports)
        if not any(map(self._has_peer, self._subjects())):
            self._population.add("peer", peer, self._peer_ports)


def _for_peer(terms: Terms) -> Terms:
    return tuple(term._replace(key=_OF_PEER + term.key) for term in terms)


def _within(place: Place, selectors: Iterable[Terms]) -> list[Terms]:
    """Return what remains of the selectors that can match in a namespace."""
    return [terms for terms in map(place.remaining, selectors) if terms is not None]


def find_pod(
    population: Population, required: Terms, forbidden: Sequence[Terms] = ()
) -> dict[str, str] | None:
    """Return the flat labels of a pod in any namespace, as ``find_labels`` does."""
    for place in population.places(required):
        terms = (*(place.remaining(required) or ()), *place.terms)
        labels = find_labels(terms, _within(place, forbidden))
        if labels is not None:
            return {**labels, **place.labels}
    return None
