"""A pool for tests that each need a new cluster; clusters start and stop in the background.

While a test runs, the next test's cluster starts, so that it is up when that test begins.
"""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.testing.backends.subcommands import expect_more
from podwire.testing.cluster import Cluster
from podwire.testing.given_file import GivenFile

if TYPE_CHECKING:
    from collections.abc import Mapping

# pytest changes it for each test.
CURRENT_TEST = "PYTEST_CURRENT_TEST"


class _Circumstances(NamedTuple):
    """All that a cluster's start depends on; a prepared cluster is used only if nothing differs."""

    settings: Mapping[str, Any]
    folder: str
    environment: Mapping[str, str]
    # When the files of the cluster, its topology and its network were changed.
    changed_ns: list[int]

    @classmethod
    def now(cls, settings: Mapping[str, Any]) -> _Circumstances:
        """Return the circumstances of a start at this moment."""
        environment = {name: value for name, value in os.environ.items() if name != CURRENT_TEST}
        file = GivenFile.of(settings.get("file"))
        paths = (file.path, settings.get("topology_file"), settings.get("network"))
        changed_ns = []
        for path in filter(None, paths):
            with contextlib.suppress(OSError):
                changed_ns.append(os.stat(path).st_mtime_ns)
        return cls({**settings, "file": file}, os.getcwd(), environment, changed_ns)


class ClusterPool:
    """Gives out clusters, and takes them back."""

    def __init__(self) -> None:
        # The cluster that is starting for the next test, and those that are still stopping.
        self._ahead: tuple[_Circumstances, Cluster] | None = None
        self._ending: list[Cluster] = []

    def prepare(self, settings: Mapping[str, Any]) -> None:
        """Begin to start the cluster that ``take`` will be asked for next, if that is possible."""
        # A named cluster could collide with the running test's cluster of the same name.
        if "name" in settings or self._ahead is not None:
            return
        # ``take`` raises the error of invalid settings again, in the test that has them.
        with contextlib.suppress(PodwireError, TypeError):
            cluster = Cluster(**settings)
            if cluster.begin():
                self._ahead = _Circumstances.now(settings), cluster

    def take(
        self, settings: Mapping[str, Any], *, outlive: bool = False, others_follow: bool = False
    ) -> Cluster:
        """Return a cluster that is up; with ``outlive``, it survives this process."""
        if others_follow:
            expect_more()
        if self._ahead is not None:
            # If the settings are invalid, the prepared cluster must remain in the pool.
            now = _Circumstances.now(settings)
            (wanted, cluster), self._ahead = self._ahead, None
            if wanted == now and not outlive:
                # If the prepared start has failed, the new start below reports the reason.
                with contextlib.suppress(PodwireError):
                    return cluster.start()
            else:
                self._end_unused(cluster)
        return Cluster(**settings).start(outlive=outlive)

    def give_back(self, cluster: Cluster) -> None:
        """End a cluster; it may take a moment after this has returned."""
        cluster.begin_to_stop()
        self._ending.append(cluster)
        # The pool stops it during a later test, which is not to blame.
        cluster._supervision.raise_remaining(None)

    @staticmethod
    def _end_unused(cluster: Cluster) -> None:
        with contextlib.suppress(PodwireError):
            cluster.give_up()

    def close(self) -> None:
        """Return when nothing is left of any cluster."""
        if self._ahead is not None:
            (_, cluster), self._ahead = self._ahead, None
            self._end_unused(cluster)
        while self._ending:
            self._ending.pop().stop()
