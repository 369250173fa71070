"""A pytest plugin that reveals a run whose process exited before the last test.

Without xdist, code that calls ``os._exit(0)`` ends pytest with the status of success.  With
``--unfinished-file PATH``, that file exists from the start of the run until its regular end, so the
caller can check for it.
"""

from __future__ import annotations

from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--unfinished-file", type=Path, help="a file that remains after an early exit")


def _file_of(config: pytest.Config) -> Path | None:
    """Return the option's value, except in a worker of xdist, which reports its exit itself."""
    path = config.getoption("--unfinished-file")
    if path is None or hasattr(config, "workerinput"):
        return None
    return config.invocation_params.dir / path


def pytest_sessionstart(session: pytest.Session) -> None:
    if path := _file_of(session.config):
        path.touch()


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    if path := _file_of(session.config):
        path.unlink()
