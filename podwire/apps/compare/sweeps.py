"""Parses ``--set`` and ``--sweep``, and expands them into fields of ``network``; pure."""

from __future__ import annotations

import copy
import itertools
import math
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# For one network: four fields with four values each, which take hours with a few seeds.
MAX_COMBINATIONS: Final = 256
# The path of a field below ``network``, such as "lifeguard.localHealth".
PATH: Final = re.compile(r"[A-Za-z][\w-]*(\.[\w-]+)*", re.ASCII)

# The paths of fields with one value each, as the user wrote it; sorted by path.
Combination = tuple[tuple[str, str], ...]


class Sweep(NamedTuple):
    """The values of one field; ``network`` is "" if it applies to all compared networks."""

    network: str
    path: str
    values: tuple[str, ...]


def parse_sweep(text: str, *, single: bool = False) -> Sweep:
    """Parse ``[NETWORK:]FIELD=VALUE,…``; a ``single`` value may contain commas."""
    option, syntax = ("--set", "VALUE") if single else ("--sweep", "VALUE,VALUE,…")
    target, equals, listed = text.partition("=")
    network, _, path = target.rpartition(":")
    path = path.removeprefix("network.")
    if not equals or not PATH.fullmatch(path):
        raise UsageError(f"{option} must be [NETWORK:]FIELD={syntax}, got {text!r}")
    if path == "type":
        raise UsageError(f"{option}: use --networks to select the type of network")
    values = [value.strip() for value in ([listed] if single else listed.split(","))]
    distinct: dict[str, str] = {}
    for value in values:
        try:
            distinct.setdefault(_canonical(value), value)
        except UsageError as error:
            raise UsageError(f"{option} {path}: {value!r} is not a value: {error}") from None
    return Sweep(network, path, tuple(distinct.values()))


def _canonical(text: str) -> str:
    """Return the same string for all spellings of a value; raises UsageError."""
    value = _parse_value(text)
    seconds = parse_duration_s(str(value))
    return repr(value) if seconds is None else f"{seconds:.9f}s"


def _parse_value(text: str) -> Any:
    """Return a value as the cluster file would have it; raises UsageError."""
    documents = load_yaml(text)
    if len(documents) != 1 or documents[0] is None:
        raise UsageError("expected one YAML value, such as 3, true or 500ms")
    return documents[0]


def combinations(sweeps: Sequence[Sweep], network: str) -> list[Combination]:
    """Return the cross product of the sweeps that apply to a network; raises UsageError."""
    own = [sweep for sweep in sweeps if sweep.network in ("", network)]
    for one, other in itertools.permutations(own, 2):
        if f"{other.path}.".startswith(f"{one.path}."):
            raise UsageError(f"--set and --sweep: {other.path} is given twice for {network}")
    count = math.prod(len(sweep.values) for sweep in own)
    if count > MAX_COMBINATIONS:
        raise UsageError(
            f"--sweep: {count} combinations for {network} exceed the limit of {MAX_COMBINATIONS}"
        )
    choices = [[(sweep.path, value) for value in sweep.values] for sweep in own]
    return [tuple(sorted(chosen)) for chosen in itertools.product(*choices)]


def with_fields(settings: Mapping[str, Any], fields: Combination) -> dict[str, Any]:
    """Return a copy of a ``network`` section in which these fields are set."""
    changed = copy.deepcopy(dict(settings))
    for path, value in fields:
        *parents, name = path.split(".")
        mapping = changed
        for parent in parents:
            if not isinstance(mapping.get(parent), dict):
                mapping[parent] = {}
            mapping = mapping[parent]
        mapping[name] = _parse_value(value)
    return changed


def label(network: str, fields: Combination) -> str:
    """Return a name such as "gossip probeInterval=500ms"."""
    return printable(" ".join([network, *(f"{path}={value}" for path, value in fields)]))
