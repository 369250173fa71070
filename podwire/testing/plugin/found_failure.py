"""Saves the failure of a search when it is found, because shrinking may be interrupted."""

from __future__ import annotations

import contextlib
import shlex
import sys
from typing import TYPE_CHECKING

from podwire.testing.plugin import replay
from podwire.testing.plugin.spreading import id_of_test

if TYPE_CHECKING:
    import pytest

    from podwire.testing.search.runs import Outcome, Run


class FoundFailure:
    """The replay file of one search.  The test's report writes its final version."""

    def __init__(self, item: pytest.Item, test: replay.RepeatedTest, *, is_virtual: bool) -> None:
        self._item, self._test, self._is_virtual = item, test, is_virtual
        self._has_warned = False
        self._is_confirmed = True
        vars(item).pop(replay.SAVED_PATH, None)  # another plugin may run the item again

    @property
    def path(self) -> str | None:
        """The path of the file, if there is one."""
        return vars(self._item).get(replay.SAVED_PATH)

    def save_unconfirmed(self, failure: tuple[Run, Outcome] | None) -> None:
        """Save a failure that the search may still discard; None discards it."""
        if failure is None:
            self.withdraw()
        else:
            run, outcome = failure
            self.save(run.having(steps=outcome.injected), outcome, is_confirmed=False)

    def save(self, run: Run, outcome: Outcome, *, is_confirmed: bool = True) -> None:
        """Write or replace the file; ``run`` has its faults as a fixed schedule."""
        item, test, seed = self._item, self._test, run.choice.seed
        if _expects_any_failure(item):
            return
        plan = replay.plan_after(run, outcome, is_virtual=self._is_virtual)
        recorded = replay.replay_of_run(item, plan, test, outcome.error)
        # In real time, each run starts a cluster with its own seed.
        has_other_seed = self._is_virtual and test.cluster_seed != seed
        recorded = recorded._replace(
            time_limit=run.limit_s, cluster_seed=test.cluster_seed if has_other_seed else None
        )
        try:
            path = replay.save(item.config, item.name, recorded.text(), self.path)
        except OSError as problem:
            if not self._has_warned:
                self._announce(f"the replay file could not be written: {problem}")
            self._has_warned = True
            return
        if (path, is_confirmed) != (self.path, self._is_confirmed):
            self._is_confirmed = is_confirmed
            vars(item)[replay.SAVED_PATH] = path
            state = "is being shrunk" if is_confirmed else "awaits confirmation"
            self._announce(f"a run failed, and {state}; saved as {shlex.quote(path)}")

    def withdraw(self) -> None:
        """Remove the file, because the faults have turned out not to be the cause."""
        if (path := vars(self._item).pop(replay.SAVED_PATH, None)) is not None:
            with contextlib.suppress(OSError):
                (self._item.config.invocation_params.dir / path).unlink()
                reason = "depended on earlier runs" if self._is_confirmed else "was not confirmed"
                self._announce(f"the failure {reason}; removed {shlex.quote(path)}")

    def _announce(self, text: str) -> None:
        show_now(self._item.config, f"podwire: {id_of_test(self._item)}: {text}")


def _expects_any_failure(item: pytest.Item) -> bool:
    """Return whether an unconditional ``xfail`` applies to a test."""
    return not item.config.getoption("runxfail", False) and any(
        not mark.args and mark.kwargs.keys().isdisjoint(("condition", "raises"))
        for mark in item.iter_markers("xfail")
    )


def show_now(config: pytest.Config, text: str) -> None:
    """Write to the terminal immediately, in case the search is interrupted."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    capture = config.pluginmanager.get_plugin("capturemanager")
    with capture.global_and_fixture_disabled() if capture else contextlib.nullcontext():
        if hasattr(config, "workerinput"):  # xdist discards the standard output of its workers
            sys.stderr.write(f"\n{text}\n")
            sys.stderr.flush()
        elif terminal is not None:
            terminal.write(f"\n{text}\n", flush=True)
