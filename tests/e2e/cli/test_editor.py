"""The host's editor, as podwire exec and podwire shell start it."""

from __future__ import annotations

import contextlib
import shlex
import sys
from typing import TYPE_CHECKING, Any
from unittest.mock import Mock

import pytest

from podwire.cli.editor import edit_text
from podwire.cli.exec import run_on_node
from podwire.cli.shell import _Session

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

pytestmark = pytest.mark.e2e

# Reports whether it ignores SIGINT, and sends one to Podwire, as Ctrl-C does.
EDITOR = """
import os, pathlib, signal, sys
is_ignored = signal.getsignal(signal.SIGINT) == signal.SIG_IGN
pathlib.Path(sys.argv[1]).write_text("ignored" if is_ignored else "handled")
os.kill(os.getppid(), signal.SIGINT)
"""


class Node:
    """Requests one edit, and records the input that follows."""

    received: Any = None

    async def exec(self, argv: list[str], feed: Any, **options: Any) -> AsyncIterator[Any]:
        yield {"program": "vi", "edit": "file", "data": b""}
        async for self.received in feed:
            if "stdin" not in self.received:
                break
        await feed.aclose()
        yield {"exit": 0}


async def test_ctrl_c_reaches_only_the_editor_of_exec(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VISUAL", shlex.join([sys.executable, "-c", EDITOR]))
    node: Any = Node()
    assert await run_on_node(node, ["vi"], "") == 0
    assert node.received == {"edited": b"handled"}


def test_ctrl_c_reaches_only_the_editor_of_shell(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VISUAL", shlex.join([sys.executable, "-c", EDITOR]))
    node, session, repeated = Node(), _Session("", ["vi"], ""), Mock()
    monkeypatch.setattr("podwire.cli.shell.NodeClient", lambda _: contextlib.nullcontext(node))
    monkeypatch.setattr(session, "_repeat_unnoticed", repeated)
    with session._wakeup, session._signals:
        assert session.run() == 0
        assert node.received == {"edited": b"handled"}
        with pytest.raises(BlockingIOError):  # no signal is left to be repeated
            session._wakeup.recv(1)


def test_an_unclosed_quote_is_reported(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("VISUAL", "vim '")
    assert edit_text("vi", "file", b"") is None
    assert "No closing quotation" in capsys.readouterr().err
