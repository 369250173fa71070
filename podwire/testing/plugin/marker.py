"""Reads and validates the ``podwire`` markers of a test."""

from __future__ import annotations

import inspect
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.cpython.collector import COLLECTOR
from podwire.emulator.base.errors import UsageError
from podwire.testing.plugin.search_options import options_of
from podwire.testing.plugin.state import requests_fixture
from podwire.testing.start_date import normalized_date

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

WHERE: Final = "@pytest.mark.podwire"
# The arguments that configure the run of the test instead of its cluster.
RUN_OPTIONS: Final = ("seed", "explore", "replay", "time_limit", "concurrency", "start_date")


@dataclass(frozen=True)
class Settings:
    """The merged markers of a test: arguments of ``Cluster``, and those in ``RUN_OPTIONS``."""

    cluster: dict[str, Any] = field(default_factory=dict)
    options: dict[str, Any] = field(default_factory=dict)

    @property
    def is_virtual(self) -> bool:
        """Whether the test runs in virtual time."""
        return self.cluster.get("time") == "virtual"

    @property
    def is_repeated(self) -> bool:
        """Whether the test runs many times, for a search or for replay files."""
        return "explore" in self.options or bool(self.options.get("replay"))

    @property
    def seed(self) -> int:
        """The seed, which is 0 by default."""
        return int(self.options.get("seed", 0))


def settings_of(item: pytest.Item) -> Settings:
    """Merge the markers of a test; raise pytest.UsageError for an invalid one."""
    merged: dict[str, Any] = {}
    for marker in _markers(item):
        arguments = _arguments(marker)
        if all(isinstance(each.get("file"), Mapping) for each in (merged, arguments)):
            from podwire.testing.given_file import merge_fields

            arguments["file"] = merge_fields(merged["file"], arguments["file"])
        merged |= arguments
    options: dict[str, Any] = {name: merged.pop(name) for name in RUN_OPTIONS if name in merged}
    _check_time(item, Settings(merged, options))
    if "explore" in options and item.config.getoption("--podwire-seed") is not None:
        options["seed"] = options_of(item.config).seed
    return Settings(merged, options)


def _check_time(item: pytest.Item, settings: Settings) -> None:
    """Raise pytest.UsageError for an option that has no effect in the test's kind of time."""
    options = settings.options
    if settings.is_virtual:
        if "concurrency" in options:
            raise pytest.UsageError(f"{WHERE}: concurrency applies only to real time")
        return
    if options.get("start_date") is not None:
        raise pytest.UsageError(f'{WHERE}: start_date needs time="virtual"')
    for name in ("explore", "replay"):
        if options.get(name) and "podwire_cluster" not in getattr(item, "fixturenames", ()):
            raise pytest.UsageError(
                f'{WHERE}: {name} needs time="virtual" or the fixture podwire_cluster'
            )
    if "time_limit" in options and not settings.is_repeated:
        raise pytest.UsageError(f'{WHERE}: time_limit needs time="virtual", explore or replay')
    if "concurrency" in options and not settings.is_repeated:
        raise pytest.UsageError(f"{WHERE}: concurrency needs explore or replay")


def _markers(item: pytest.Item) -> Iterator[Any]:
    """Yield the markers by rising precedence: module, class, function, parameter."""
    yield from reversed(list(item.iter_markers("podwire")))
    of_parameters = getattr(getattr(item, "callspec", None), "marks", ())
    yield from (marker for marker in of_parameters if marker.name == "podwire")


def _arguments(marker: Any) -> dict[str, Any]:
    found = dict(marker.kwargs)
    if marker.args:
        is_file = isinstance(marker.args[0], str | os.PathLike | Mapping)
        if len(marker.args) > 1 or "file" in found or not is_file:
            raise pytest.UsageError(
                f"{WHERE}: only the cluster file can be a positional argument; name the others, "
                "such as nodes=2"
            )
        found["file"] = marker.args[0]
    check_names(WHERE, found, *RUN_OPTIONS)
    if found.get("time", "real") not in ("real", "virtual"):
        raise pytest.UsageError(
            f"{WHERE}: time: expected 'real' or 'virtual', got {found['time']!r}"
        )
    if type(found.get("seed", 0)) is not int:
        raise pytest.UsageError(f"{WHERE}: seed: expected an integer, got {found['seed']!r}")
    for name in ("explore", "time_limit", "concurrency"):
        if type(value := found.get(name, 1)) is not int or value < 1:
            raise pytest.UsageError(f"{WHERE}: {name}: expected a positive integer, got {value!r}")
    if "replay" in found:
        found["replay"] = _paths(found["replay"])
    if found.get("start_date") is not None:
        try:
            found["start_date"] = normalized_date(found["start_date"])
        except UsageError as error:
            raise pytest.UsageError(f"{WHERE}: {error}") from None
    return found


def _paths(value: Any) -> tuple[str, ...]:
    """Return the files of ``replay``; an empty list lets a test override its module's marker."""
    paths = value if isinstance(value, list | tuple) else [value]
    if not all(isinstance(path, str | os.PathLike) for path in paths):
        raise pytest.UsageError(
            f"{WHERE}: replay: expected the path of a replay file, or a list of them, got {value!r}"
        )
    return tuple(map(os.fspath, paths))


def check_names(where: str, settings: Mapping[str, Any], *extra: str) -> None:
    """Raise pytest.UsageError for a name that is not an argument of podwire.Cluster."""
    with COLLECTOR.importing("podwire.testing.cluster"):
        from podwire import Cluster

    known = [*inspect.signature(Cluster).parameters, *extra]
    for name in settings:
        if name not in known:
            close = get_close_matches(name, known)
            hint = f"; did you mean {close[0]!r}?" if close else ""
            raise pytest.UsageError(
                f"{where}: unknown argument {name!r} (available: {', '.join(known)}){hint}"
            )


def check_shared(item: pytest.Item, settings: Settings) -> None:
    """Raise pytest.UsageError if a marker tries to configure the cluster that all tests share."""
    fixtures, shared = getattr(item, "fixturenames", ()), ("podwire_shared", "podwire_session")
    name = next((each for each in shared if requests_fixture(item, each)), None)
    if name is None:
        return
    if settings.is_virtual:
        raise pytest.UsageError(
            f'{WHERE}: {name} does not support time="virtual"; use podwire_cluster'
        )
    if "podwire_cluster" not in fixtures and (names := _cluster_names(settings.cluster)):
        raise pytest.UsageError(
            f"{WHERE} cannot set {names} for {name}, which all tests share: use "
            "podwire_cluster, or override the fixture podwire_settings"
        )


def check_unused(item: pytest.Item) -> None:
    """Raise pytest.UsageError if a test without ``podwire_cluster`` configures a cluster.

    The marker of a module or class may also cover tests that need no cluster.
    """
    for marker in item.own_markers:
        if marker.name == "podwire" and (names := _cluster_names(_arguments(marker))):
            raise pytest.UsageError(
                f"{WHERE} sets {names}, but the test has no cluster: add the fixture "
                "podwire_cluster to its arguments"
            )


def check_started(item: pytest.Item, clocks: Collection[str]) -> None:
    """Raise pytest.UsageError if a synchronous test has started clusters that its marker missed.

    ``clocks`` has their values of ``time``.
    """
    settings = settings_of(item)
    if settings.is_virtual and clocks and (settings.is_repeated or "real" in clocks):
        raise pytest.UsageError(
            f"{WHERE} of the class or module has no effect on the cluster of this synchronous "
            "test: make the test 'async def', or move it out of the marker's reach"
        )


def _cluster_names(arguments: Mapping[str, Any]) -> str:
    return ", ".join(name for name in arguments if name not in ("time", *RUN_OPTIONS))
