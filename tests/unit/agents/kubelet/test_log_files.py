"""The files of container logs."""

from __future__ import annotations

from typing import TYPE_CHECKING
from unittest import mock

from podwire.agents.kubelet.logs import ContainerLog, LogOptions, last_line, last_output, read_log

if TYPE_CHECKING:
    from pathlib import Path


def test_a_log_is_readable_while_a_test_mocks_open(tmp_path: Path) -> None:
    log = ContainerLog(str(tmp_path / "0.log"), mock.Mock(time=lambda: 60.0))
    log.append("stdout", b"first\nsecond\n")
    log.close()
    with mock.patch("builtins.open", mock.mock_open(read_data="settings")):
        assert last_line(log) == ("second", 60.0)
        assert last_output(log, 2) == b"first\nsecond\n"
        assert log.since(0).endswith(b" stdout F second\n")


async def test_a_carriage_return_does_not_end_a_line(tmp_path: Path) -> None:
    clock = mock.Mock(time=lambda: 60.0)
    log = ContainerLog(str(tmp_path / "0.log"), clock)
    written = b"step 1\rstep 2 of 3 done\nnext\na\rb\nend\n"
    log.append("stdout", written)
    assert last_output(log, 2) == b"a\rb\nend\n"
    tail = read_log(log, LogOptions(tail_lines=2), clock)
    assert [part async for part in tail] == [b"a\rb\nend\n"]
    followed = read_log(log, LogOptions(follow=True), clock)
    assert await anext(followed) == written
    log.append("stdout", written)
    log.close()
    assert [part async for part in followed] == [written]
