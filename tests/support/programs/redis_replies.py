"""Redis commands with the replies of a real server, and how both are compared.

A file has a command on each line, written as one types it in redis-cli, and below it the server's
reply, indented and as ``redis-cli`` shows it::

    LPUSH letters a b
      (integer) 2

``~`` before a command means that the order of the reply's elements is ignored.  A blank line starts
over with an empty server and a new connection.

``python -m tests.support.programs.redis_replies`` regenerates the replies from the real server.
"""

from __future__ import annotations

import contextlib
import random
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.cli_format import shown
from podwire.emulator.userland.redis.core.config import Config
from podwire.emulator.userland.redis.core.resp import ReplyParser
from podwire.emulator.userland.redis.core.server import Server
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

RECORDED: Final = ROOT / "tests/unit/emulator/userland/redis/replies.txt"
# The version of which the replies are.
VERSION: Final = "7.0.15"
# Debian has the server in redis-tools, too, under another name; redis-server would start a service.
SERVER: Final = shutil.which("redis-server") or shutil.which("redis-check-rdb") or ""
NO_REDIS: Final = "no Redis: apt-get install redis-tools"
NOW_S: Final = 1_525_874_322.0
DEADLINE_S: Final = 60.0


def answered(transcript: str, ask: Callable[[str], str], restart: Callable[[], None]) -> str:
    """Return the transcript with the replies from ``ask``."""
    text = ""
    restart()
    for line in transcript.splitlines():
        if line.startswith("  "):
            continue
        text += line + "\n"
        if not line:
            restart()
        elif not line.startswith("#"):
            lines = ask(line.removeprefix("~")).splitlines()
            if line.startswith("~"):
                lines = sorted(each.partition(") ")[2] for each in lines)
            text += "".join(f"  {each}\n" for each in lines)
    return text


class OwnServer:
    """The emulated server, without a network."""

    def __init__(self) -> None:
        self.restart()

    def restart(self) -> None:
        """An empty server."""
        self._server = Server(
            Config(), version=VERSION, rng=random.Random(1), now_s=NOW_S, write_log=lambda _: None
        )
        self._client = self._server.connect("127.0.0.1:1", "127.0.0.1:6379", NOW_S)

    def answer_to(self, data: bytes) -> bytes:
        """What the server sends after these bytes."""
        self._server.receive_data(self._client, data, now_s=NOW_S)
        return bytes(self._client.out)

    def ask(self, line: str) -> str:
        """The reply to a typed command."""
        self._server.receive_data(self._client, line.encode() + b"\r\n", now_s=NOW_S)
        # A blocking command gets its reply when it times out.
        if not self._client.out and (timer := self._server.get_timer()) is not None:
            self._server.handle_timer(now_s=timer)
        parser = ReplyParser()
        parser.feed(bytes(self._client.out))
        self._client.out.clear()
        reply = parser.next()
        assert reply is not None, f"{line}: no reply"
        return shown(reply[0])


class RealServer:
    """A connection to a Redis server of the host."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._socket: socket.socket | None = None

    def restart(self) -> None:
        """Flush the server and reconnect."""
        self.close()
        self._socket = socket.create_connection(("127.0.0.1", self._port), DEADLINE_S)
        self.ask("FLUSHALL")

    def ask(self, line: str) -> str:
        """The reply to a typed command."""
        assert self._socket is not None
        self._socket.sendall(line.encode() + b"\r\n")
        parser = ReplyParser()
        while (reply := parser.next()) is None:
            data = self._socket.recv(65536)
            assert data, f"{line}: the server has closed the connection"
            parser.feed(data)
        return shown(reply[0])

    def close(self) -> None:
        """Disconnect."""
        if self._socket is not None:
            self._socket.close()


@contextlib.contextmanager
def real_server(program: str, *options: str) -> Iterator[int]:
    """Run a Redis server on a free port of the host; gives the port.

    ``program`` is a file that is the server if it is called ``redis-server``.
    """
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with tempfile.TemporaryDirectory() as home:
        command = ["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--dir", home]
        # On a busy machine, any command may be a slow one.
        command += ["--slowlog-log-slower-than", "-1"]
        log = Path(home) / "log"
        process = subprocess.Popen([*command, "--logfile", str(log), *options], executable=program)
        try:
            deadline = time.monotonic() + DEADLINE_S
            # A successful connection would prove less: a socket can connect to itself on a free
            # port.
            while not (log.exists() and "Ready to accept" in log.read_text()):
                assert time.monotonic() < deadline, f"{program} does not serve port {port}"
                time.sleep(0.02)
            yield port
        finally:
            process.terminate()
            process.wait(DEADLINE_S)


def main() -> None:
    """Regenerate the recorded replies."""
    assert SERVER, NO_REDIS
    with real_server(SERVER) as port:
        server = RealServer(port)
        RECORDED.write_text(answered(RECORDED.read_text(), server.ask, server.restart))
        server.close()


if __name__ == "__main__":
    main()
