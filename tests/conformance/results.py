"""The test results, as a table."""

from __future__ import annotations

import json
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

STATES: Final = ("passed", "failed", "excepted", "skipped")


class Result(NamedTuple):
    """One test; ``go/results.go`` writes the same fields."""

    name: str
    state: str  # passed, failed, skipped or excepted
    seconds: float
    message: str  # why it failed or was skipped
    where: str  # the line of the test
    output: str  # the output of a failed test

    @property
    def line(self) -> str:
        """One line while tests run."""
        name = " ".join(self.name.split())
        reason = f"\n        {self.reason}" if self.state != "passed" else ""
        return f"{self.state:8} {self.seconds:4.0f} s  {name}{reason}"

    @property
    def reason(self) -> str:
        """The first lines of the message as one, as short as a terminal likes it."""
        text = " ".join(self.message.split())
        return text if len(text) <= 300 else f"{text[:299]}…"


# Parts of names of tests that fail for a known reason.
EXCEPTIONS: Final = {
    "AllowPrivilegeEscalation should not allow": "it needs the image nonewprivs",
    "Sample API Server": "it needs the image sample-apiserver",
    "lifecycle of Pods and PodStatus": "it gives up if the kubelet writes a status meanwhile",
}


def with_exception(result: Result) -> Result:
    """Add the reason to a failed result if the test is expected to fail."""
    for name, reason in EXCEPTIONS.items():
        if result.state == "failed" and name in result.name:
            return result._replace(state="excepted", message=reason)
    return result


def read(lines: Iterable[str]) -> list[Result]:
    """Results from lines of JSON."""
    return [Result(**json.loads(line)) for line in lines]


def table(suites: dict[str, list[Result]]) -> str:
    """A line for each suite, then each test that did not pass, with its reason."""
    width = max(map(len, suites))
    lines = [" " * width + "".join(f"{state:>10}" for state in STATES)]
    for title, results in suites.items():
        counts = Counter(result.state for result in results)
        lines.append(f"{title:{width}}" + "".join(f"{counts[state]:>10}" for state in STATES))
    others = [one for results in suites.values() for one in results if one.state != "passed"]
    return "\n".join([*lines, "", *(one.line for one in others)]).rstrip()
