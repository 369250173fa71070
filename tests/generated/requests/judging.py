"""Runs cases on both servers, reduces those that differ, and writes the report."""

from __future__ import annotations

import json
import queue
import secrets
import textwrap
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.requests.comparing import CLASSES, Difference, compare, is_refusal
from tests.generated.requests.known import explanation
from tests.generated.requests.running import Connection, Run, SetupError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from tests.generated.requests.model import Case
    from tests.generated.requests.running import Answer, Outcome
    from tests.support.apiserver.api_comparison import Servers

# Cases mostly wait, for example for the real server's retries of an eviction.
_CONCURRENT_CASES: Final = 4
_SHOWN_CHARACTERS: Final = 400
_SHOWN_DETAILS: Final = 4
_SHOWN_SEEDS: Final = 8


class Result(NamedTuple):
    """The unexplained differences of a case.  It has no outcomes if its setup failed."""

    case: Case
    differences: Sequence[Difference]
    outcomes: Sequence[Outcome] = ()

    def has(self, signature: str) -> bool:
        return any(each.signature == signature for each in self.differences)


def _without[T](values: tuple[T, ...]) -> Iterator[tuple[T, ...]]:
    return (values[:index] + values[index + 1 :] for index in range(len(values)))


def _simpler(case: Case) -> list[Case]:
    """Return the cases that lack one part of this one."""
    request, body = case.request, case.request.body
    requests = [replace(request, headers=each) for each in _without(request.headers)]
    requests += [replace(request, query=each) for each in _without(request.query)]
    if body:
        requests += [replace(request, body=replace(body, edits=e)) for e in _without(body.edits)]
    return [
        *([replace(case, rule=None)] if case.rule else []),
        *([replace(case, policy="")] if case.policy else []),
        *(replace(case, prelude=each) for each in _without(case.prelude)),
        *(replace(case, request=each) for each in requests),
    ]


class Judge:
    """Compares two servers that have the objects of ``servers.install``."""

    def __init__(self, servers: Servers) -> None:
        self._pool = ThreadPoolExecutor(_CONCURRENT_CASES)
        self._idle: queue.SimpleQueue[list[Connection]] = queue.SimpleQueue()
        for _ in range(_CONCURRENT_CASES):
            self._idle.put([Connection(each) for each in servers])

    def close(self) -> None:
        self._pool.shutdown(cancel_futures=True)
        while not self._idle.empty():
            for connection in self._idle.get():
                connection.close()

    def _result(self, case: Case) -> Result:
        tag, connections = f"t{secrets.token_hex(5)}", self._idle.get()
        runs = [Run(each, case, tag) for each in connections]
        outcomes: list[Outcome] = []
        try:
            for run in reversed(runs):
                run.prepare()
            for run in runs:
                outcomes.append(run.outcome())
        except SetupError as error:
            signature = f"{case.kind.name}: {str(error).partition(' {')[0]}"
            detail = f"{'real' if outcomes else 'ours'}: {error}"
            return Result(case, [Difference("setup", signature, detail)])
        finally:
            self._idle.put(connections)
        found = compare(case, tag, *outcomes)
        return Result(case, [each for each in found if not explanation(each)], outcomes)

    def results(self, cases: Iterable[Case]) -> list[Result]:
        """Run the cases."""
        return list(self._pool.map(self._result, cases))

    def _reduced(self, signature: str, result: Result) -> Result:
        kept = 0
        while candidates := _simpler(result.case)[kept:]:
            attempt = self._result(candidates[0])
            if attempt.has(signature):
                result = attempt
            else:
                kept += 1
        return result

    def report(self, results: Sequence[Result], *, reduces: bool = True) -> str:
        """Return the differences by signature, each with an example, and the totals."""
        groups: dict[tuple[str, str], list[Result]] = defaultdict(list)
        for result in results:
            for key in dict.fromkeys(each[:2] for each in result.differences):
                groups[key].append(result)

        def section(key: tuple[str, str]) -> str:
            members, signature = groups[key], key[1]
            example = min(members, key=lambda each: len(_simpler(each.case)))
            example = self._reduced(signature, example) if reduces else example
            kinds = " ".join(sorted({each.case.kind.name for each in members}))
            seeds = ",".join(str(each.case.seed) for each in members[:_SHOWN_SEEDS])
            text = f"seeds {seeds}; {kinds}\n{describe(example, signature)}"
            return f"[{key[0]}] {len(members)} x {signature}\n{textwrap.indent(text, '    ')}\n"

        order = sorted(groups, key=lambda key: (CLASSES.index(key[0]), -len(groups[key]), key))
        return "\n".join((*self._pool.map(section, order), _totals(results, len(groups))))


def _totals(results: Sequence[Result], signatures: int) -> str:
    worst = Counter(
        min((each.category for each in result.differences), key=CLASSES.index)
        for result in results
        if result.differences
    )
    accepted = sum(not is_refusal(each.outcomes[1].answer) for each in results if each.outcomes)
    classes = ", ".join(f"{worst[name]} in {name}" for name in CLASSES)
    return (
        f"{worst.total()} of {len(results)} cases differ ({classes}), with {signatures} "
        f"signatures. Kubernetes accepted {accepted} of the requests."
    )


def _shown(answer: Answer) -> str:
    body = answer.body
    if is_refusal(answer) and isinstance(body, dict):
        body = f"{body.get('reason', '')}: {body.get('message')}"
    text = body if isinstance(body, str) else json.dumps(body)
    return " ".join((str(answer.status), text, *answer.warnings))


def describe(result: Result, signature: str | None = None) -> str:
    """Return a case with both answers and its differences, shortened for one signature."""
    case = result.case
    lines = [f"seed {case.seed}: {case.action} {case.kind.name}"]
    if case.prelude:
        lines.append(f"prelude: {', '.join(name for name, _ in case.prelude)}")
    if case.rule:
        lines.append(f"role: {json.dumps(case.rule)}")
    details = [each.detail for each in result.differences if signature in {None, each.signature}]
    if result.outcomes:
        ours, real = result.outcomes
        lines += [f"> {line}" for line in ours.sent.splitlines()]
        details[:0] = [f"ours: {_shown(ours.answer)}", f"real: {_shown(real.answer)}"]
    if signature:
        details = [each[:_SHOWN_CHARACTERS] for each in details[: 2 + _SHOWN_DETAILS]]
    return "\n".join((*lines, *details))
