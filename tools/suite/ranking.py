"""Ranks test files by how closely they are related to some changed files.

Tests of whole clusters import little of what they exercise, so imports are only one kind of
evidence.  The others are those of a text search: a test is related to a change if both use the same
words, and a word counts for more the fewer tests use it.
"""

from __future__ import annotations

import functools
import itertools
import math
import re
from collections import Counter
from typing import TYPE_CHECKING, Final

from tools.suite import related

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping
    from pathlib import Path

    from tools.suite.changes import Change

# The weights of the kinds of evidence.  ``recall.py`` shows the effect of other values.
DIRECT: Final = 1.0
INDIRECT: Final = 0.5
TEXT: Final = 1.0
FILE_NAME: Final = 0.7
PACKAGE_NAME: Final = 0.3
# Evidence that more tests than these share says less about each of them.
FEW_TESTS: Final = 10
# The score of a text that has about two very rare words of a change.  Less gets less weight.
CONVINCING_TEXT: Final = 20
# "route", "routes" and "router" are the same word in a path.
STEM_LETTERS: Final = 5

_GENERIC_WORDS: Final = frozenset({"podwire", "emulator", "test", "tests"})
_FROM_IMPORT: Final = re.compile(r"^\s*from (\S+) import (\([^)]*|.*)", re.MULTILINE)
_DOTTED_NAME: Final = re.compile(r"\b(?:podwire|tests|tools|docs)(?:\.\w+)+")


class Suite:
    """The Python files of the tests and of their helpers, given with their text."""

    def __init__(self, texts: Mapping[Path, str]) -> None:
        self._texts = texts
        self.tests = sorted(filter(is_test, texts))
        self._stems = {test: _stems(test) for test in self.tests}
        self._words = {test: _words(texts[test]) for test in self.tests}
        self._word_pairs = {test: _word_pairs(texts[test]) for test in self.tests}

    def ranked(self, changes: Mapping[Path, Change]) -> list[Path]:
        """Return the tests that have any relation to the changes, the closest first."""
        total: Counter[Path] = Counter()
        for path, change in changes.items():
            # With the cube, a close relation to one file outweighs loose relations to many.
            total.update({test: score**3 for test, score in self._scores(path, change).items()})
        return sorted(total, key=lambda test: (-total[test], test))

    def importers(self, files: Collection[Path]) -> set[Path]:
        """Return the tests among some files, and those that import one, also through helpers."""
        found, newest = set(files), set(files)
        while newest:
            modules = {_module_of(file) for file in newest if file.suffix == ".py"}
            newest = {file for file, text in self._texts.items() if modules & _imports(text)}
            newest -= found
            found |= newest
        return found.intersection(self.tests)

    def _scores(self, path: Path, change: Change) -> Counter[Path]:
        scores: Counter[Path] = Counter()
        for weight, tests in self._users(path):
            dilution = math.sqrt(max(1, len(tests) / FEW_TESTS))
            scores.update(dict.fromkeys(tests, weight / dilution))
        for weight, name in ((FILE_NAME, path), (PACKAGE_NAME, related.package_of(path))):
            scores.update(_similarity(_stems(name), self._stems, weight, floor=0))
        for wanted, terms in (
            (_words(change.lines), self._words),
            (_word_pairs(change.lines), self._word_pairs),
            (_word_pairs(change.module), self._word_pairs),
        ):
            scores.update(_similarity(wanted, terms, TEXT, floor=CONVINCING_TEXT))
        return scores

    def _users(self, path: Path) -> list[tuple[float, Collection[Path]]]:
        """Return the tests that use a file directly or indirectly, with the weight of each way."""
        if path.name == "conftest.py":
            return [(DIRECT, [test for test in self.tests if test.is_relative_to(path.parent)])]
        if path.suffix == ".py":
            return [
                (DIRECT, self._direct_importers(path)),
                (INDIRECT, self.importers([path])),
                (INDIRECT, self._direct_importers(related.package_of(path))),
            ]
        # Tests name a page of the manual without its suffix.
        name, stem = path.name, f'"{path.stem}"'
        readers = [file for file, text in self._texts.items() if name in text or stem in text]
        return [
            (DIRECT, list(filter(is_test, readers))),
            (INDIRECT, self.importers(readers)),
            (INDIRECT, self._beside(path)),
        ]

    def _direct_importers(self, path: Path) -> list[Path]:
        module = _module_of(path)
        return [test for test in self.tests if module in _imports(self._texts[test])]

    def _beside(self, data: Path) -> list[Path]:
        """Return the tests of the closest directory that has some, below the top level."""
        for directory in data.parents[:-2]:
            if found := [test for test in self.tests if test.parent == directory]:
                return found
        return []


def is_test(path: Path) -> bool:
    return path.parts[0] in related.SUITE and path.match("test_*.py")


def _similarity(
    wanted: frozenset[str], terms: Mapping[Path, frozenset[str]], weight: float, *, floor: float
) -> dict[Path, float]:
    """Score the tests that have some of the wanted terms, up to ``weight`` for the best one.

    That one gets less if its own score is below ``floor``.
    """
    shared = {test: common for test in terms if (common := wanted & terms[test])}
    uses = Counter(itertools.chain.from_iterable(shared.values()))
    rarity = {term: math.log((len(terms) + 1) / count) ** 2 for term, count in uses.items()}
    # A long file shares more terms by chance.
    scores = {
        test: math.fsum(rarity[term] for term in common) / len(terms[test]) ** 0.3
        for test, common in shared.items()
    }
    best = max([floor, *scores.values()])
    return {test: weight * score / best for test, score in scores.items()}


def _module_of(path: Path) -> str:
    if any(map(path.is_relative_to, related.SOURCE)):
        path = "podwire" / related.below_podwire(path)
    return related.dotted(path).removesuffix(".py").removesuffix(".__init__")


@functools.cache
def _imports(text: str) -> frozenset[str]:
    """Return what a file imports or names in a string, and the packages around that."""
    names = _DOTTED_NAME.findall(text)
    for module, members in _FROM_IMPORT.findall(text):
        names += [f"{module}.{member}" for member in re.findall(r"\w+", members)]
    prefixes = (itertools.accumulate(name.split("."), "{}.{}".format) for name in names)
    return frozenset(itertools.chain.from_iterable(prefixes))


@functools.cache
def _stems(path: Path) -> frozenset[str]:
    words = re.findall(r"[a-z0-9]+", str(path).removesuffix(path.suffix).lower())
    return frozenset(word.removesuffix("s")[:STEM_LETTERS] for word in set(words) - _GENERIC_WORDS)


@functools.cache
def _words(text: str) -> frozenset[str]:
    """Return the words, with identifiers and flags in one piece."""
    return frozenset(re.findall(r"[a-z][\w-]{2,}", text.lower()))


@functools.cache
def _word_pairs(text: str) -> frozenset[str]:
    """Return the pairs of adjacent words, which match messages, and ``a_b`` with ``--a-b``."""
    return frozenset(map(" ".join, itertools.pairwise(re.findall(r"[a-z]+", text.lower()))))
