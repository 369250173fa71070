"""Applies the ``--podwire-*`` options to a test in virtual time, and keeps its report."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire import features
from podwire.emulator.base.files.output_file import write_output_file
from podwire.testing import report
from podwire.testing.node_captures import recorded

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    import pytest

    from podwire.testing.cluster import Cluster
    from podwire.testing.report import builder
else:
    builder = features.deferred("testing.report.builder")

# Of the part of a file's name that comes from the test's.
MAX_NAME: Final = 80
NOT_KEPT: Final = (
    "A cluster in virtual time exists only inside the test's process, so it cannot be kept. "
    "The same seed repeats the run; use --podwire-logs or --podwire-capture to see more of it."
)


class Reporter:
    """Observes one run of a test."""

    def __init__(self, item: pytest.Item, cluster: Cluster | None, *, describe: bool) -> None:
        """Without ``describe``, nothing is captured and ``sections`` stays empty."""
        self._item, self._cluster, self._describes = item, cluster, describe
        self._has_logs = bool(item.config.getoption("--podwire-logs"))
        self._files: list[Path] = []
        self.sections: dict[str, str] = {}

    @contextlib.asynccontextmanager
    async def observing(self) -> AsyncGenerator[None]:
        """Begin the report and the captures; those of a run without a failure are deleted."""
        async with contextlib.AsyncExitStack() as stack:
            if self._cluster is not None:
                # Also without ``describe``: a described run must be the same as any other.
                await report.begin(self._cluster, logs=self._has_logs, messages=self._describes)
                if self._describes and (folder := self._item.config.getoption("--podwire-capture")):
                    stack.callback(self._delete_unless_failed)
                    recording = recorded(self._cluster, folder, self._item.nodeid)
                    self._files = await stack.enter_async_context(recording)
            yield

    def _delete_unless_failed(self) -> None:
        for file in () if self.sections else self._files:
            file.unlink(missing_ok=True)

    def _save_messages(self, text: str) -> str:
        """Write all messages into pytest's cache; return where they are, or "" on failure."""
        config, test = self._item.config, self._item.nodeid
        cache = getattr(config, "cache", None)  # missing with -p no:cacheprovider
        if cache is None:
            return ""
        stem = re.sub(r"[^A-Za-z0-9_]+", "-", self._item.name).strip("-")[:MAX_NAME]
        name = f"{stem}-{hashlib.sha256(test.encode()).hexdigest()[:8]}.txt"
        try:
            path = Path(cache.mkdir("podwire-messages"), name)
            write_output_file(path, f"{text}\n".encode(), private=True)
        except OSError:  # a read-only checkout
            return ""
        if worker := getattr(config, "workerinput", {}).get("workerid"):
            return f"{path}, on the machine of worker {worker}"
        return os.path.relpath(path, config.invocation_params.dir)

    async def describe(self) -> dict[str, str]:
        """Return the report of the run's first failure."""
        if self._cluster is None or not self._describes or self.sections:
            return self.sections
        self.sections = await builder.sections(
            self._cluster, logs=self._has_logs, save=self._save_messages
        )
        if self._files:
            self.sections[report.CAPTURES] = "\n".join(map(str, self._files))
        if self._item.config.getoption("--podwire-keep"):
            self.sections["--podwire-keep has no effect"] = NOT_KEPT
        return self.sections
