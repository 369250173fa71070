"""Names a set of ends briefly and exactly, such as ``all 21 workloads (except shop/pod/a)``."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from collections.abc import Set as AbstractSet

    from podwire.apps.reach.output.groups import Side

# Fewer ends than this are always listed by their full names.
MIN_SUMMARIZED: Final = 3
# A stand-in with a longer name is shown by one of its labels, preferably one with these keys.
MAX_STAND_IN_NAME: Final = 70
_NAMING_KEYS: Final = ("app.kubernetes.io/name", "app", "app.kubernetes.io/component")


def is_service(end: str) -> bool:
    """Return whether an end is a Service."""
    return end.split("/")[1:2] == ["service"]


def abbreviations(stand_ins: Sequence[str]) -> dict[str, str]:
    """Return a short name for each long one that has a label which no similar stand-in has."""
    parts = {}
    for name in stand_ins:
        namespace, kind, labels = name.partition("stand-in/")
        parts[name] = namespace + kind, labels.split(",")
    counts: Counter[tuple[str, str]] = Counter()
    for prefix, terms in parts.values():
        counts.update((prefix, term) for term in terms)
    short = {}
    for name, (prefix, terms) in parts.items():
        unique = [term for term in terms if "=" in term and counts[prefix, term] == 1]
        if len(name) > MAX_STAND_IN_NAME and len(terms) > 1 and unique:
            short[name] = f"{prefix}{min(unique, key=_rank)},..."
    return short


def _rank(label: str) -> int:
    key = label.partition("=")[0]
    return _NAMING_KEYS.index(key) if key in _NAMING_KEYS else len(_NAMING_KEYS)


class _Kind(NamedTuple):
    """All workloads, all Services or all stand-ins of a report."""

    plural: str
    ends: frozenset[str]
    by_namespace: dict[str, set[str]]


class Namer:
    """Names sets of the ends of one report."""

    def __init__(self, names: Sequence[str], stand_ins: Sequence[str]) -> None:
        self._short = abbreviations(stand_ins)
        self._kinds = (
            _kind("workloads", [name for name in names if not is_service(name)]),
            _kind("Services", [name for name in names if is_service(name)]),
            _kind("stand-ins", sorted(self._abbreviated(stand_ins))),
        )

    def name(self, side: Side) -> str:
        """Return phrases that include all members of a side, and otherwise only optional ends."""
        others = self._abbreviated(side.members)
        optional = self._abbreviated(side.optional)
        phrases = []
        for kind in self._kinds:
            members = others & kind.ends
            others -= members
            phrases += _shortest(kind, members, optional & kind.ends)
        # These are the outside, and the ends that only the base has.
        return ", ".join([*phrases, *_listed(others)])

    def _abbreviated(self, ends: Iterable[str]) -> set[str]:
        return {self._short.get(end, end) for end in ends}


def _kind(plural: str, ends: Sequence[str]) -> _Kind:
    return _Kind(plural, frozenset(ends), _by_namespace(ends))


def _by_namespace(ends: Iterable[str]) -> dict[str, set[str]]:
    by_namespace = defaultdict(set)
    for end in ends:
        # The namespace of a stand-in can be a selector, whose keys have slashes.
        separator = "/stand-in/" if "/stand-in/" in end else "/"
        by_namespace[end.partition(separator)[0]].add(end)
    return dict(sorted(by_namespace.items()))


def _shortest(kind: _Kind, members: AbstractSet[str], optional: AbstractSet[str]) -> list[str]:
    """Name ends of one kind by those that are missing, or else by their namespaces."""
    if len(members) < MIN_SUMMARIZED:
        return _listed(members)
    if len(kind.ends) - len(members) - len(optional) >= len(members):
        return _in_namespaces(kind, members, optional)
    missing = kind.ends - members - optional
    everything = f"all {len(kind.ends)} {kind.plural}"
    if not missing:
        return [everything]
    if len(missing) >= len(members):
        return _in_namespaces(kind, members, optional)
    if len(kind.by_namespace) == 1:
        return [_except(everything, _listed(missing))]
    by_exceptions = [_except(everything, _in_namespaces(kind, missing, frozenset()))]
    return min(by_exceptions, _in_namespaces(kind, members, optional), key=_length)


def _in_namespaces(kind: _Kind, members: AbstractSet[str], optional: AbstractSet[str]) -> list[str]:
    """Name the namespaces of which all or most ends are members, and list the other members."""
    complete = []
    phrases = []
    singles: set[str] = set()
    for namespace, present in _by_namespace(members).items():
        everyone = kind.by_namespace[namespace]
        if len(present) < MIN_SUMMARIZED or 2 * (len(present) + len(optional)) <= len(everyone):
            singles |= present
            continue
        missing = everyone - present - optional
        if not missing:
            complete.append(namespace)
        elif len(missing) < len(present):
            phrase = f"all {len(everyone)} {kind.plural} in {namespace}"
            phrases.append(_except(phrase, _listed(missing)))
        else:
            singles |= present
    if complete:
        count = sum(len(kind.by_namespace[namespace]) for namespace in complete)
        phrases.insert(0, f"all {count} {kind.plural} in {_alternatives(complete)}")
    return [*phrases, *_listed(singles)]


def _except(phrase: str, exceptions: Sequence[str]) -> str:
    return f"{phrase} (except {', '.join(exceptions)})"


def _length(phrases: Sequence[str]) -> int:
    return sum(map(len, phrases))


def _listed(ends: Iterable[str]) -> list[str]:
    """List ends; many of one namespace and kind are written as in a shell: ``shop/pod/{a,b,c}``."""
    by_prefix = defaultdict(list)
    for end in sorted(ends):
        prefix, _, name = end.rpartition("/")
        # A selector or a range of addresses has slashes and commas of its own.
        is_plain = end.count("/") == 2 and name.replace("-", "").replace(".", "").isalnum()
        by_prefix[prefix if is_plain and " " not in end else end].append(end)
    phrases = []
    for prefix, siblings in by_prefix.items():
        if len(siblings) < MIN_SUMMARIZED:
            phrases += siblings
        else:
            names = [end.rpartition("/")[2] for end in siblings]
            phrases.append(f"{prefix}/{_alternatives(names)}")
    return phrases


def _alternatives(words: Sequence[str]) -> str:
    return words[0] if len(words) == 1 else f"{{{','.join(words)}}}"
