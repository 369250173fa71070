"""kuard's batch workload: generates keys, or processes the items of a queue.

The real program computes 4096-bit RSA keys, which takes seconds of CPU time; here a key is 32
random bytes and a delay of that length.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
    Url,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.workloads.context import ContainerContext

KEY_S: Final = 2.0
MAX_HISTORY: Final = 20
DEFAULTS: Final = {
    "enable": False,
    "numToGen": 0,
    "timeToRun": 0,
    "exitOnComplete": False,
    "exitCode": 0,
    "memQServer": "",
    "memQQueue": "",
}


class KeyGen:
    """The work, and its settings, which can be changed while it runs."""

    def __init__(self, ctx: ContainerContext, log: Callable[[str], None]) -> None:
        self._ctx = ctx
        self._log = log
        self.config: dict[str, Any] = dict(DEFAULTS)
        self._history: deque[dict[str, Any]] = deque(maxlen=MAX_HISTORY)
        self._lines = 0
        self._runs = 0
        self._changed = asyncio.Event()

    def configure(self, config: dict[str, Any]) -> None:
        """Apply new settings and restart."""
        self.config = {name: config.get(name, value) for name, value in DEFAULTS.items()}
        self._changed.set()

    def show(self) -> dict[str, Any]:
        """Settings and the last lines."""
        return {"config": self.config, "history": list(self._history)}

    def _report(self, text: str) -> None:
        self._log(text)
        self._history.append({"id": self._lines, "data": text})
        self._lines += 1

    async def run(self) -> int:
        """Work until a run is complete that shall end the program; returns its exit code."""
        while True:
            self._changed.clear()
            work = asyncio.ensure_future(self._work())
            changed = asyncio.ensure_future(self._changed.wait())
            try:
                await asyncio.wait((work, changed), return_when=asyncio.FIRST_COMPLETED)
                if work.done() and work.result():
                    return int(self.config["exitCode"])
                await changed
            finally:
                work.cancel()
                changed.cancel()

    async def _work(self) -> bool:
        """One run; True if the program exits after it."""
        config = self.config
        if not config["enable"]:
            return False
        if config["memQServer"] and config["memQQueue"]:
            await self._consume(f"{config['memQServer']}/queues/{config['memQQueue']}/dequeue")
            return bool(config["exitOnComplete"])
        number, total = self._runs, config["numToGen"]
        self._runs += 1
        self._report(f"(ID {number}) Workload starting")
        began, made = self._ctx.clock.monotonic(), 0
        while not (total and made >= total):
            if config["timeToRun"] and self._ctx.clock.monotonic() - began >= config["timeToRun"]:
                break
            await asyncio.sleep(KEY_S)
            made += 1
            self._report(f"(ID {number} {made}/{total or 'Inf'}) Item done: {self._key()}")
        self._report(f"(ID {number}) Workload exiting")
        return bool(config["exitOnComplete"])

    def _key(self) -> str:
        digest = hashlib.sha256(self._ctx.rng.randbytes(32)).digest()
        return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"

    async def _consume(self, url: str) -> None:
        """Make a key for each message of a queue until it is empty."""
        while True:
            try:
                status, body = await self._post(url)
            except (OSError, ValueError, EmptyReplyError, BadReplyError, ShortBodyError) as error:
                self._report(f"Error dequeuing: {error}")
                await asyncio.sleep(KEY_S)
                continue
            if status == 204:
                self._report("No items in queue: exiting")
                return
            if status != 200:
                self._report(f"Error dequeuing: {status}")
                await asyncio.sleep(KEY_S)
                continue
            await asyncio.sleep(KEY_S)
            self._report(f"(Item {_id_of(body)}) Item done: {self._key()}")

    async def _post(self, url: str) -> tuple[int, bytes]:
        place = Url.parse(url)
        async with Exchange(self._ctx.network, place.host, place.port) as exchange:
            await exchange.connect()
            headers = [("Host", place.authority), ("Content-Length", "0")]
            await exchange.send("POST", place.target, headers)
            head = await exchange.head()
            return head.status, b"".join([part async for part in exchange.body("POST", head)])


def _id_of(message: bytes) -> str:
    """The number of a message; empty if the server sends something else."""
    try:
        return str(json.loads(message)["id"])
    except ValueError, LookupError, TypeError:
        return ""
