"""Reads and validates the options of pytest that configure long searches."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.rng import real_rng
from podwire.testing.search.core.shards import Shard
from podwire.testing.search.packages import source_paths

if TYPE_CHECKING:
    from collections.abc import Mapping

# The key of ``workerinput`` under which xdist's controller passes values to its workers.
WORKER_INPUT: Final = "podwire"


class SearchOptions(NamedTuple):
    """None stands for an option that was not given."""

    budget_s: float | None
    seed: int | None
    shard: Shard | None


def options_of(config: pytest.Config) -> SearchOptions:
    """Return the options, with one random seed for all calls; raises pytest.UsageError."""
    if "_podwire_search_options" not in vars(config):
        seed = from_controller(config).get("seed")
        vars(config)["_podwire_search_options"] = SearchOptions(
            budget_s=read_budget_s(config.getoption("--podwire-time-budget")),
            seed=read_seed(config.getoption("--podwire-seed")) if seed is None else seed,
            shard=read_shard(config.getoption("--podwire-shard")),
        )
    options: SearchOptions = vars(config)["_podwire_search_options"]
    return options


def from_controller(config: pytest.Config) -> Mapping[str, Any]:
    """Return what xdist's controller has passed to this worker; nothing in other processes."""
    values: Mapping[str, Any] = getattr(config, "workerinput", {}).get(WORKER_INPUT, {})
    return values


def read_budget_s(text: str | None) -> float | None:
    """Read the value of ``--podwire-time-budget``."""
    if text is None:
        return None
    seconds = parse_duration_s(text)
    if seconds is None or not 0 < seconds < math.inf:
        raise pytest.UsageError(
            "--podwire-time-budget: expected a positive duration with a unit, such as 90s, 10m "
            f"or 2h, got {text!r}"
        )
    return seconds


def read_seed(text: str | None) -> int | None:
    """Read the value of ``--podwire-seed``."""
    if text is None:
        return None
    if text == "random":
        return real_rng().getrandbits(31)
    if not re.fullmatch(r"-?[0-9]{1,18}", text):
        raise pytest.UsageError(
            f"--podwire-seed: expected 'random' or an integer of up to 18 digits, got {text!r}"
        )
    return int(text)


def read_shard(text: str | None) -> Shard | None:
    """Read the value of ``--podwire-shard``."""
    if text is None:
        return None
    match = re.fullmatch(r"([0-9]{1,6})/([0-9]{1,6})", text)
    if match is None or int(match[2]) == 0:
        raise pytest.UsageError(f"--podwire-shard: expected I/N, such as 2/4, got {text!r}")
    number, total = int(match[1]), int(match[2])
    if not 1 <= number <= total:
        hint = "; add 1 to an index that counts from 0, such as JOB_COMPLETION_INDEX"
        raise pytest.UsageError(
            f"--podwire-shard: the shards are 1/{total} to {total}/{total}, got {text}"
            f"{hint if number == 0 else ''}"
        )
    return Shard(number - 1, total)


def guiding_paths(config: pytest.Config) -> tuple[str, ...]:
    """Return how the paths of the packages that guide begin; raises pytest.UsageError."""
    paths: list[str] = []
    for where, names in (
        ("podwire_guide", config.getini("podwire_guide")),
        ("--podwire-guide", config.getoption("--podwire-guide") or ()),
    ):
        for name in names:
            try:
                paths += source_paths(name)
            except UsageError as error:
                raise pytest.UsageError(f"{where}: {error}") from None
    return tuple(paths)
