"""Validates the options that the failure scenario and the topologies share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.networks import from_argument, is_file, load
from podwire.apps.compare.runs import PROCESSES, VIRTUAL_TIME
from podwire.apps.compare.sweeps import combinations, label, parse_sweep
from podwire.apps.compare.variants import find
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.sweeps import Combination

# Of one command: about a day on two CPUs.
MAX_RUNS: Final = 20_000


def parse_numbers(option: str, text: str, lowest: int, highest: int) -> list[int]:
    """Parse "5,50"; raises UsageError."""
    try:
        numbers = [int(word) for word in text.split(",")]
    except ValueError:
        numbers = []
    if not numbers or not all(lowest <= number <= highest for number in numbers):
        raise UsageError(
            f"{option} must be a comma-separated list of integers from {lowest} to {highest}, got "
            f"{text!r}"
        )
    return [*dict.fromkeys(numbers)]


def parse_clocks(text: str, networks: str) -> list[str]:
    """Parse ``--with`` for these ``--networks``; raises UsageError."""
    clocks = {"virtual": VIRTUAL_TIME, "processes": PROCESSES}
    chosen = [*dict.fromkeys(text.split(","))]
    if not {*chosen} <= {*clocks}:
        raise UsageError(f"--with must be virtual, processes or both, got {text!r}")
    for name in filter(is_file, networks.split(",")):
        if "virtual" in chosen and load(from_argument(name)).runs_real_daemon:
            raise UsageError(
                f"{printable(name)} runs a real daemon, which cannot follow the virtual clock; "
                "use --with processes"
            )
    return [clocks[name] for name in chosen]


def check_run_count(count: int) -> None:
    """Raise UsageError if the options multiply to too many runs."""
    if count > MAX_RUNS:
        raise UsageError(
            f"these options need {count} runs, and the limit is {MAX_RUNS}; split them into "
            "several commands with the same --csv file"
        )


def configured_networks(
    names: str, fixed: Sequence[str], swept: Sequence[str], *, nodes: int, racks: int = 0
) -> list[tuple[str, Combination]]:
    """Return each of ``--networks`` with each combination of ``--set`` and ``--sweep``.

    The cluster file's reader validates all of them, for the largest cluster.  Raises UsageError.
    """
    networks = [*dict.fromkeys(filter(None, names.split(",")))]
    sweeps = [*(parse_sweep(text, single=True) for text in fixed), *map(parse_sweep, swept)]
    for sweep in sweeps:
        if sweep.network not in ("", *networks):
            raise UsageError(
                f"{sweep.network!r} has a value for {sweep.path}, but is not one of --networks "
                f"({printable(names)})"
            )
    configured = []
    errors: dict[str, str] = {}
    for name in networks:
        find(name).network_on(racks)
        for fields in combinations(sweeps, name):
            configured.append((name, fields))
            try:
                find(name, fields).network_on(racks)
                find(name, fields).network.check_capacity(nodes)
            except UsageError as error:
                if not fields:
                    raise
                errors.setdefault(name, f"{label(name, fields)}: {error}")
    if errors:
        message = printable(next(iter(errors.values())))
        accepting = [name for name in networks if name not in errors]
        if accepting and (common := [sweep.path for sweep in sweeps if not sweep.network]):
            message += (
                f"; to set a field for one network only, write {accepting[0]}:{common[0]}=VALUE"
            )
        raise UsageError(message)
    return configured
