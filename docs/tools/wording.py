"""Checks user-facing text and test names for words that have a standard term.

    python -m docs.tools.wording [FILE_OR_DIRECTORY...]

User-facing text is all Markdown, the examples, the dashboard, string literals in the source (help
texts, errors, log messages) and the docstrings of the public API.  Comments, internal docstrings
and `code spans` are not checked.  In tests/, the names of test functions are checked.  The few
``BANNED_TERMS`` are reported anywhere in code and tests, even as part of an identifier.  To keep a
line that imitates a real program, put ``wording: allow`` in a comment on that line.

The README and the manual describe the current product, so they may name neither a release of
Podwire nor a commit.  The exceptions are code blocks, and "at commit HASH" in the introduction of
a page of measurements.
"""

from __future__ import annotations

import ast
import os
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from docs.tools import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# Pattern → standard term, for words that must not occur in identifiers and comments either.
BANNED_TERMS: Final = {
    "deaf": "unresponsive, or a phrase that names what is dropped or ignored",
    "obituar(?:y|ies)": "death notice",
    "stor(?:y|ies)": "scenario",
}
# Pattern → standard term.  List only words that have no correct use in this project's text.
TERMS: Final = BANNED_TERMS | {
    "mend(?:s|ed|ing)?": "repair, restore or fix",
    "crowds?": "large cluster, or parallel test run",
    "rooms": "packages or layers",
    "contestants?": "variant",
    "how (?:it|each|they) fares?": "the results",
    "links? (?:(?:that )?(?:is|are) )?(?:not )?whole": "healthy or up",
    "confused links?": "reordering or duplication",
    "carrier port": "raw IP tunnel port",
    "processor time": "CPU time",
    "control groups?": "cgroup",
    "time of grace": "grace period",
    "less than nothing": "negative",
    "learnt": "learned or cached",
    "anew": "again",
    "at once": "immediately or concurrently",
    "in turns": "in batches",
    "now and then": "periodically",
    "of (?:its|their) own": "dedicated or separate",
    "says? so": "reports it",
    "whoever": "the caller, the user or the client",
}
# Prose has correct uses for the additional words; in a test's name they hide what it checks.
TEST_NAME_TERMS: Final = TERMS | {
    "(?:no|some|any|every)bodys?": "a specific subject, such as no client or another user",
    "told": "reported or notified",
    "goes on": "continues or resumes",
    "meanwhile": "concurrently",
    "processors?": "CPU",
}
ALLOW: Final = "wording: allow"
MEASUREMENTS: Final = ("docs/benchmarks.md", "docs/evaluation.md")

SOURCE: Final = ("podwire", "emulator", "agents", "etcd")
TESTS: Final = ("tests/", "tools/")
# It needs the non-standard words as its input.
OWN_TEST: Final = "tests/unit/docs/test_wording.py"
DASHBOARD: Final = "agents/apiserver/dashboard/"
WEB_PAGES: Final = (DASHBOARD, "podwire/map/app/", "podwire/apps/learn/site/app/")
# Modules whose public docstrings users read in the reference or with help().
PUBLIC_API: Final = (
    "podwire/__init__.py",
    "podwire/pytest_*.py",
    "agents/pod_network/*.py",
    "emulator/base/errors.py",
    "podwire/testing/cluster*.py",
    "podwire/testing/observed.py",
    "podwire/testing/run.py",
    "podwire/testing/sync.py",
)
_CHECKED_WHOLE: Final = (".md", ".yaml", ".yml", ".toml", ".sh", ".svg")

# A word next to "-", "_" or "/" is part of an option, an identifier or a path.
_WORDS: Final = re.compile(
    r"(?<![\w/-])(?:{})(?![\w/-])".format("|".join(f"({each})" for each in TERMS)).replace(
        " ", r"\s+"
    ),
    re.IGNORECASE,
)
_TEST_NAME: Final = re.compile(r"^ *(?:async )?def (test_\w+)")
_TEST_NAME_WORDS: Final = re.compile(
    r"\b(?:{})\b".format("|".join(f"({each})" for each in TEST_NAME_TERMS))
)
# In lower case.  A word next to a digit is part of a hexadecimal number.
_BANNED: Final = "|".join(f"({each})" for each in BANNED_TERMS)
_BANNED_ANYWHERE: Final = re.compile("|".join(BANNED_TERMS))
_BANNED_WORDS: Final = re.compile(rf"(?<![a-z0-9])(?:{_BANNED})(?![a-z0-9])")
_CAMEL_CASE_BOUNDARY: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_CODE_SPAN: Final = re.compile(r"(?<!`)(`{1,2})[^`\n]+\1(?!`)")
_BLOCK_OR_COMMENT: Final = re.compile(r"^ *```.*?^ *```|<!--.*?-->", re.DOTALL | re.MULTILINE)
_MEASURED_AT: Final = re.compile(r"at commit \w+")
# The version that a result belongs to, which a test compares with the release's.
_MEASURED_WITH: Final = re.compile(
    r"\bwith\s+Podwire\s+\d\S+|\bPodwire\s+\d\S+\s+(?:passed|at\s+commit\s+[0-9a-f]+)\b"
)
_RELEASE_OR_COMMIT: Final = re.compile(
    r"""
    (?<![\w.:/-])                                  # not within an address, a tag or a name
    (?: 0\.\d+\.0                                  # other programs' versions need ALLOW
      | (?:[Rr]elease|Podwire)\s+0\.\d+(?:\.\d+)?
      | (?=\d*[a-f])(?=[a-f]*\d)[\da-f]{8,40}      # a hash has both letters and digits
    )
    (?![\w-]|\.\d)
    """,
    re.VERBOSE,
)
_JS_COMMENT: Final = re.compile(r"/\*.*?\*/|(?:^|(?<=\s))//[^\n]*", re.DOTALL)


class NonStandardWord(NamedTuple):
    """A non-standard word and its position."""

    path: str
    line: int
    found: str
    standard: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: '{self.found}': use {self.standard}"


def check(path: str, text: str) -> list[NonStandardWord]:
    """Check one file; ``path`` is relative to the repository and decides which text counts."""
    name = Path(path)
    lines = text.split("\n")
    if path.startswith(TESTS):
        found = _in_test_names(path, lines)
    elif name.suffix == ".md" or path.startswith("examples/"):
        found = _in_text(path, _blank(_CODE_SPAN, text))
    elif name.suffix == ".py":
        found = _in_python(path, text, lines)
    elif name.suffix == ".js":
        found = _in_text(path, _blank(_JS_COMMENT, text))
    else:
        found = _in_text(path, text)
    words = list(found)
    if path == "README.md" or name.match("docs/*.md"):
        words += _releases_and_commits(path, text)
    if name.suffix in (".py", ".js") and path != OWN_TEST:
        words = _with_banned_words(words, path, text)
    return sorted(each for each in words if ALLOW not in lines[each.line - 1])


def _releases_and_commits(path: str, text: str) -> Iterator[NonStandardWord]:
    text = _blank(_BLOCK_OR_COMMENT, text)
    if path == "README.md" or path in MEASUREMENTS:
        text = _blank(_MEASURED_WITH, text)
    if path in MEASUREMENTS:
        introduction, heading, rest = text.partition("\n## ")
        text = _blank(_MEASURED_AT, introduction) + heading + rest
    for match in _RELEASE_OR_COMMIT.finditer(text):
        line = text.count("\n", 0, match.start()) + 1
        found = " ".join(match[0].split())
        yield NonStandardWord(path, line, found, "the changelog for history")


def _with_banned_words(known: list[NonStandardWord], path: str, text: str) -> list[NonStandardWord]:
    """Add the banned words of any part of a program to the ``known`` words, without repeats."""
    words = list(known)
    if not _BANNED_ANYWHERE.search(text.lower()):
        return words
    reported = {(each.line, each.standard) for each in known}
    separated = _CAMEL_CASE_BOUNDARY.sub(" ", text).lower()
    for match in _BANNED_WORDS.finditer(separated):
        line = separated.count("\n", 0, match.start()) + 1
        word = _finding(path, line, match, BANNED_TERMS)
        if (word.line, word.standard) not in reported:
            words.append(word)
    return words


def _blank(pattern: re.Pattern[str], text: str) -> str:
    """Replace the matches with a placeholder, keeping line numbers."""
    return pattern.sub(lambda match: "_" + "\n" * match[0].count("\n"), text)


def _finding(
    path: str, line: int, match: re.Match[str], terms: dict[str, str] = TERMS
) -> NonStandardWord:
    assert match.lastindex is not None
    standard = list(terms.values())[match.lastindex - 1]
    return NonStandardWord(path, line, " ".join(match[0].split()), standard)


def _in_text(path: str, text: str) -> Iterator[NonStandardWord]:
    for match in _WORDS.finditer(text):
        yield _finding(path, text.count("\n", 0, match.start()) + 1, match)


def _in_test_names(path: str, lines: list[str]) -> Iterator[NonStandardWord]:
    for number, line in enumerate(lines, 1):
        if definition := _TEST_NAME.match(line):
            for match in _TEST_NAME_WORDS.finditer(definition[1].replace("_", " ")):
                yield _finding(path, number, match, TEST_NAME_TERMS)


def _in_python(path: str, text: str, lines: list[str]) -> Iterator[NonStandardWord]:
    if not _may_have_findings(text):
        return
    is_public = any(Path(path).match(pattern) for pattern in PUBLIC_API)
    for node in _strings(ast.parse(text, path), docstrings=is_public):
        value = str(node.value)
        # A single word is a key or a name, not a message.
        if " " not in value:
            continue
        for match in _WORDS.finditer(_blank(_CODE_SPAN, value)):
            yield _finding(path, _line_of(match[0], node, lines), match)


def _may_have_findings(text: str) -> bool:
    """Return False for most files, much faster than parsing them."""
    # Join the parts of literals that continue on the next line.
    joined = re.sub(r"\"\n *f?\"", "", text).lower()
    return any(re.search(pattern.replace(" ", r"\s+"), joined) for pattern in TERMS)


def _strings(node: ast.AST, *, docstrings: bool) -> Iterator[ast.Constant]:
    """Yield the string literals below ``node``, and public docstrings if ``docstrings`` is set."""
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
        docstrings = docstrings and (node.name.endswith("__") or not node.name.startswith("_"))
    if isinstance(node, ast.Constant):
        if isinstance(node.value, str):
            yield node
    elif docstrings or not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from _strings(child, docstrings=docstrings)


def _line_of(phrase: str, node: ast.Constant, lines: list[str]) -> int:
    """Return the line of a multi-line literal on which ``phrase`` starts."""
    numbers = range(node.lineno, (node.end_lineno or node.lineno) + 1)
    first_word = rf"\b{phrase.split()[0]}\W*$"
    for pattern in (rf"\b{re.escape(phrase)}\b", first_word):
        for number in numbers:
            if re.search(pattern, lines[number - 1]):
                return number
    return node.lineno


def user_facing_files(root: Path) -> Iterator[str]:
    """Yield the paths, relative to ``root``, of all files that contain user-facing text."""
    yield from sorted(each.name for each in root.glob("*.md"))
    for top in ("docs", "examples", *SOURCE):
        for directory, subdirectories, names in os.walk(root / top):
            subdirectories[:] = sorted(each for each in subdirectories if each[0] not in "._")
            relative = Path(directory).relative_to(root)
            for name in sorted(names):
                path = (relative / name).as_posix()
                if (
                    name.endswith(_CHECKED_WHOLE)
                    or (name.endswith(".py") and top != "docs")
                    or (name.endswith((".js", ".html")) and path.startswith(WEB_PAGES))
                ):
                    yield path


def files_with_tests(root: Path) -> list[str]:
    """Return the paths, relative to ``root``, of the files whose test names are checked."""
    files = (each for top in TESTS for each in (root / top).rglob("*.py"))
    return sorted(each.relative_to(root).as_posix() for each in files)


def main(arguments: Iterable[str], root: Path = ROOT) -> int:
    """Print the findings in the given files and directories, or in all; return the exit code."""
    files = [*user_facing_files(root), *files_with_tests(root)]
    selected: list[str] = []
    for argument in arguments:
        wanted = Path(argument).resolve()
        below = [path for path in files if (root / path).is_relative_to(wanted)]
        if not below:
            print(f"{argument}: no file with user-facing text or tests", file=sys.stderr)
            return 2
        selected += below
    findings = [
        finding
        for path in selected or files
        for finding in check(path, (root / path).read_text(encoding="utf-8"))
    ]
    for finding in findings:
        print(finding)
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
