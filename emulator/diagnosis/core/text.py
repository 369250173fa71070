"""The text of ``podwire trace``: a heading, the short path, and the result, cause and remedy."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.printable import printable
from podwire.emulator.cluster.client import trace_text
from podwire.emulator.diagnosis.core.path import duration, short_path
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.path import Stage

_PROTOCOLS: Final = {"tcp": "TCP", "udp": "UDP", "icmp": "ping"}


def render(
    attempt: Attempt,
    pods: Mapping[str, str],
    *,
    result: str,
    cause: str = "",
    remedy: str = "",
    notes: Sequence[str] = (),
    verbose: bool = False,
    hidden_comments: str = "",
) -> str:
    """Return the text of a trace, without a final newline.

    ``pods`` has the names of pods by their network namespaces.  ``notes`` are shown above the
    result.  Rules' comments that match the regular expression ``hidden_comments`` are omitted.
    """
    blocks = [[heading(attempt)]]
    if verbose:
        for each in attempt.exchanges + (attempt.backend.exchanges if attempt.backend else ()):
            to = join_host_port(each.address, each.port) if each.port else each.address
            title = f"== {each.purpose}, {each.protocol.upper()} {to}: {each.text}"
            steps = trace_text.render(each.steps, pods)
            blocks.append([title, *steps.rstrip("\n").split("\n")] if each.steps else [title])
    path = short_path(attempt, pods)
    stages = path[:1] + [each for last, each in pairwise(path) if not _is_implied(last, each)]
    blocks.append([*_lines(stages, hidden_comments)])
    ending = {"Result": result + measurements(attempt), "Cause": cause, "Remedy": remedy}
    blocks.append([f"Note:   {note}" for note in notes])
    blocks.append([f"{name + ':':<7} {text}" for name, text in ending.items() if text])
    return "\n\n".join("\n".join(map(printable, block)) for block in blocks if block)


def heading(attempt: Attempt) -> str:
    """Return the two ends and the protocol."""
    target = attempt.destination
    return f"{attempt.client.label} → {target.label} ({_PROTOCOLS[target.protocol]})"


def _lines(stages: Sequence[Stage], hidden_comments: str) -> Iterator[str]:
    places = ["" if _is_between(each) else _place(each) for each in stages]
    width = max(map(len, places), default=0)
    kinds = max((len(each["kind"]) for each in stages), default=0)
    for stage, place in zip(stages, places, strict=True):
        mark, rule = "✗" if stage["dropped"] else " ", stage["rule"]
        comments = trace_text.comments(rule, hidden_comments) if rule and stage["dropped"] else ""
        yield f"{mark} {stage['kind']:<{kinds}}  {place:<{width}}  {stage['summary']}{comments}"


def _is_implied(previous: Stage, stage: Stage) -> bool:
    """Whether a stage is a link without delay, to which a router's line already leads."""
    return _is_between(stage) and previous["kind"] == "router" and not stage["delay_s"]


def _is_between(stage: Stage) -> bool:
    return stage["kind"] == "wire" and not stage["dropped"]


def _place(stage: Stage) -> str:
    return f"{stage['node']}/{stage['pod']}" if stage["pod"] else stage["node"]


def measurements(attempt: Attempt) -> str:
    """Return the latency, the endpoints, the failures and the loss in parentheses, or ""."""
    connects = [
        each for each in (attempt.backend or attempt).exchanges if each.purpose == "connect"
    ]
    times = [each.round_trip_s for each in connects if each.round_trip_s is not None]
    # A probe can be lost before the Service has chosen its endpoint.
    balanced = {each.address for each in connects if each.endpoint != each.address}
    tried = {each.endpoint for each in connects if each.endpoint} - balanced
    working = {each.endpoint for each in connects if not each.failed} & tried
    parts = [f"round trip {duration(max(times))}"] if times else []
    if len(tried) > 1:
        parts.append(f"{len(working)} of {len(tried)} endpoints respond")
    elif working and balanced:
        parts.append("1 endpoint")
    if 0 < attempt.share < 1:
        parts.append(f"about {attempt.share * 100:.2g} % of attempts fail")
    if 0 < attempt.lost < attempt.sent:
        parts.append(f"{attempt.lost} of {attempt.sent} probes lost")
    return f" ({', '.join(parts)})" if parts else ""
