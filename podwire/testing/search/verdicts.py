"""The sentences that report the result of a replay, and the runs of a search in real time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.testing.search.core.steps import entry_line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.testing.search.core.steps import Step
    from podwire.testing.search.failure import Failure
    from podwire.testing.search.realtime.rates import Rate
    from podwire.testing.search.replay_file import Replay
    from podwire.testing.search.runs import Run

BY_CHANCE: Final = "timing varies in real time, so a rare failure may have been missed"
MAX_NAMED_SEEDS: Final = 5


def failed(
    name: str,
    replay: Replay,
    failure: Failure,
    differences: Sequence[str],
    version: str,
) -> str:
    """Report a failed run of a file; a nearby run has ``differences`` from the file's."""
    origin = _origin(replay, version)
    if replay.failure is None:
        lines = [f"{name} still fails: {failure}. The file does not record its original failure."]
    elif replay.failure.matches(failure):
        lines = [f"{name} still fails: {failure}."]
    else:
        lines = [
            f"{name} has a different failure than the recorded one{origin}.",
            f"Recorded: {_with_code(replay.failure)}",
            f"Now:      {_with_code(failure)}",
        ]
    if differences:
        lines.append(
            f"The file's exact run passed{origin}. This nearby run has {'; '.join(differences)}."
        )
    return "\n".join(lines)


def not_reproduced(
    name: str, replay: Replay, runs: int, version: str, *, remarks: Sequence[str] = ()
) -> str:
    """Report that all runs of the file ``name`` passed."""
    failure = "its failure" if replay.failure is None else str(replay.failure)
    text = f"{name}: {failure} was not reproduced in {counted(runs, 'run')}"
    return "; ".join([text + _origin(replay, version), *remarks])


def not_permitted(steps: Sequence[Step]) -> list[str]:
    """Return the remark on faults of a file that the test does not permit, if there are any."""
    if not steps:
        return []
    fault = entry_line(steps[0].entry()).removeprefix("- ")
    return [f"the file has {fault}, which chaos() does not permit"]


def frequency(rate: Rate) -> str:
    """Report how many replays in real time had the recorded failure."""
    return f"The recorded failure occurred in {'; '.join([rate.share('replay'), *rate.remarks()])}."


def concurrency(peak: int, discarded: Sequence[Run]) -> str:
    """Return the remark on a search in real time that has passed."""
    text = f"up to {peak} ran concurrently" if peak > 1 else "they ran one at a time"
    if discarded:
        seeds = [str(run.choice.seed) for run in discarded[:MAX_NAMED_SEEDS]]
        seeds += ["..."] if discarded[MAX_NAMED_SEEDS:] else []
        text += (
            f"; {counted(len(discarded), 'run')} failed while the host was overloaded, and passed "
            f"when repeated (seed {', '.join(seeds)})"
        )
    return text


def _with_code(failure: Failure) -> str:
    return f"{failure}: {failure.code}" if failure.code else str(failure)


def _origin(replay: Replay, version: str) -> str:
    """Name the release that has stored a file, unless it is the running one."""
    if replay.podwire is None:
        return " (the file does not record which release of Podwire wrote it)"
    if replay.podwire != version:
        return f" (Podwire {replay.podwire} wrote the file, and this is {version})"
    return ""
