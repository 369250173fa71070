"""The hooks of a pytest run that has options for long searches; they collect its summary.

The final entry of a search travels in its test's report.  An interrupted worker of xdist sends no
report, so workers also send their entries so far through a channel of xdist's connection.
"""

from __future__ import annotations

import json
import os
import threading
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.files.output_file import names_descriptor, write_output_file
from podwire.emulator.base.version import VERSION
from podwire.testing.patches.installer import assign
from podwire.testing.plugin import spreading
from podwire.testing.plugin.search_options import (
    WORKER_INPUT,
    from_controller,
    guiding_paths,
    options_of,
)
from podwire.testing.search import summary

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.search.summary import Entry

COLLECTOR: Final = "podwire-search-summary"
# The attribute of an item, and then of its report, that has the entry of its search.
ENTRY: Final = "podwire_search"


def configure(config: pytest.Config) -> None:
    """Validate the options, and register the hooks; raises pytest.UsageError."""
    options_of(config)
    config.pluginmanager.register(_Runner(), "podwire-search-runner")
    if hasattr(config, "workerinput"):
        return
    guiding_paths(config)
    if config.getoption(spreading.OPTION) and not config.getoption("collectonly"):
        spreading.choose_scheduler(config)
    config.pluginmanager.register(_Collector(config), COLLECTOR)


def is_summarized(config: pytest.Config) -> bool:
    """Return whether anything receives the entries of searches."""
    return config.pluginmanager.has_plugin(COLLECTOR) or bool(from_controller(config))


def publish(item: pytest.Item, entry: Entry) -> None:
    """Replace the entry of an item's search."""
    vars(item)[ENTRY] = entry
    if (collector := item.config.pluginmanager.get_plugin(COLLECTOR)) is not None:
        collector.note_progress((item.nodeid, entry))
    elif not (channel := from_controller(item.config)["channel"]).isclosed():
        channel.send((item.nodeid, entry))


class _Runner:
    """The hooks of a process that runs tests."""

    @pytest.hookimpl(hookwrapper=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> Generator[None]:
        """Spread the searches that remain selected."""
        yield
        workers = getattr(config, "workerinput", {}).get("workercount", 1)
        is_replay = config.getoption("--podwire-replay") is not None
        if config.getoption(spreading.OPTION) and workers > 1:
            spreading.name_groups(items)
            if not is_replay:
                spreading.spread(items, workers)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, Any]:
        """Move the entry of a search to the report."""
        outcome = yield
        if outcome.excinfo is None and ENTRY in vars(item):
            vars(outcome.get_result())[ENTRY] = vars(item).pop(ENTRY)


class _Collector:
    """The hooks of the process that has the terminal."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._options = options_of(config)
        self._path = ""
        if (path := config.getoption("--podwire-summary")) is not None:
            self._path = os.path.join(config.invocation_params.dir, path)
        # By node ID.  The threads of xdist's connections also use these and the file.
        self._so_far: dict[str, Entry] = {}
        self._final: dict[str, Entry] = {}
        self._lock = threading.RLock()
        self._exit_code: int | None = None
        self._write_error = ""
        # False if pytest ends with a usage error before it collects tests.
        self._has_begun = False

    def note_progress(self, message: tuple[str, Entry]) -> None:
        """Keep the entry of a search that has not been reported yet; pytest may be killed."""
        node_id, entry = message
        with self._lock:
            if self._exit_code is not None:
                return
            self._so_far[node_id] = entry
            self._write()

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        """Give a worker of xdist the seed, a channel, and what it shares with other workers."""
        channel = node.gateway.newchannel()
        channel.setcallback(self.note_progress)
        own, specs = node.gateway.spec, node.nodemanager.specs
        on_host = [spec for spec in specs if _host_of(spec) == _host_of(own)]
        node.workerinput[WORKER_INPUT] = {
            "seed": self._options.seed,
            "channel": channel,
            "workers_on_host": len(on_host),
            "workers_in_directory": sum(spec.chdir == own.chdir for spec in on_host),
        }

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self) -> None:
        """Show the seed, even with ``-q``, and replace the file of an earlier run."""
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        if terminal is not None and self._options.seed is not None:
            terminal.write_line(f"podwire: searching with --podwire-seed={self._options.seed}")
        self._write()
        if self._write_error:
            raise pytest.UsageError(self._write_error)
        self._has_begun = True

    def pytest_runtest_logreport(self, report: Any) -> None:
        """Keep the final entry of a search."""
        if (entry := getattr(report, ENTRY, None)) is not None:
            if (saved := getattr(report, "podwire_replay_file", None)) is not None:
                entry["replay_files"] = [saved["path"]]
            with self._lock:
                self._final[report.nodeid] = entry
                self._write()

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Write the final file; pytest also calls this after Ctrl-C."""
        with self._lock:
            self._exit_code = int(session.exitstatus)
            self._write()
        if self._write_error and session.exitstatus == pytest.ExitCode.OK:
            assign("pytest.Session: exitstatus", session, pytest.ExitCode.INTERNAL_ERROR)

    @pytest.hookimpl(trylast=True)
    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        """Show the runs, faults and labels of each search."""
        if self._config.getoption("collectonly") or not self._has_begun:
            return
        lines = [line for entry in self._entries() for line in summary.lines_of(entry)]
        shard = "" if self._options.shard is None else f" of shard {self._options.shard}"
        terminalreporter.section(f"podwire: search summary{shard}")
        terminalreporter.line("\n".join(lines) or "No search ran; a search needs explore=N.")
        if self._write_error:
            terminalreporter.line(self._write_error, red=True)

    def _entries(self) -> list[Entry]:
        with self._lock:
            entries = self._so_far | self._final
        return summary.merged(entries[node_id] for node_id in sorted(entries))

    def _write(self) -> None:
        # A stream cannot be replaced, so it gets only the final version.
        if not self._path or (self._exit_code is None and names_descriptor(self._path)):
            return
        shard = self._options.shard
        document = {
            "version": summary.VERSION,
            "podwire": VERSION,
            "exit_code": self._exit_code,
            "shard": None if shard is None else str(shard),
            "time_budget_seconds": self._options.budget_s,
            "searches": self._entries(),
        }
        try:
            if not os.path.lexists(directory := os.path.dirname(self._path)):
                os.makedirs(directory, exist_ok=True)
            write_output_file(self._path, f"{json.dumps(document, indent=2)}\n".encode())
        except OSError as error:
            self._write_error = f"--podwire-summary: cannot write {self._path}: {error.strerror}"
        else:
            self._write_error = ""


def _host_of(spec: Any) -> str:
    """Return the machine that a specification of ``--tx`` names, or "" for this one."""
    if spec.socket:
        return str(spec.socket).rpartition(":")[0]
    return str(spec.ssh or spec.vagrant_ssh or spec.via or "")
