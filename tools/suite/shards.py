"""A pytest plugin for ``--shard k/n``, which runs one of n disjoint shares of the test files.

A file's shard depends only on its path, so its tests still share their cluster, and a new file
moves no other.  Steps that cannot be divided are assigned by their names::

    python -m tools.suite.shards k/n NAME...   # prints the names that belong to that shard
"""

from __future__ import annotations

import argparse
import re
import zlib
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

# pytest's exit code.  Importing it would slow down the command above.
NO_TESTS_COLLECTED: Final = 5


class Shard(NamedTuple):
    """One of ``total`` shares, counted from 1."""

    number: int
    total: int

    def has(self, name: str) -> bool:
        """Return whether a file or step belongs to this shard."""
        return zlib.crc32(name.encode()) % self.total == self.number - 1


def parse_shard(text: str) -> Shard:
    """Read ``k/n``."""
    match = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not k/n with k from 1 to n, such as 2/4")
    return Shard(int(match[1]), int(match[2]))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", type=parse_shard, metavar="K/N", help="run a share of the files")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import the files of other shards."""
    if _is_elsewhere(collection_path, config) and collection_path.is_file():
        return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Also leave out the files that the command line names, which pytest never ignores."""
    items[:] = [item for item in items if not _is_elsewhere(item.path, config)]


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """Accept that a small step has no file in this shard."""
    if session.config.option.shard and exitstatus == NO_TESTS_COLLECTED:
        session.exitstatus = 0


def _is_elsewhere(path: Path, config: pytest.Config) -> bool:
    shard = config.option.shard
    return shard is not None and not shard.has(str(path).removeprefix(f"{config.rootpath}/"))


if __name__ == "__main__":
    command_line = argparse.ArgumentParser(prog="python -m tools.suite.shards")
    command_line.add_argument("shard", type=parse_shard, metavar="SHARD")
    command_line.add_argument("names", nargs="*", metavar="NAME")
    options = command_line.parse_args()
    print(*filter(options.shard.has, options.names))
