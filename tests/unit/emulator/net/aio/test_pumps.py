"""One callback serves the connections of a network."""

from __future__ import annotations

import asyncio
import time

from podwire.emulator.base.usage import Usage
from podwire.emulator.net.aio.stack_transport import Pumps, StackTransport
from podwire.emulator.net.stack.sock.tcp import Endpoint, TcpConnection

WORK_S = 0.02


class Recorder(asyncio.Protocol):
    def __init__(self) -> None:
        self.calls: list[object] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.calls.append("made")

    def data_received(self, data: bytes) -> None:
        self.calls.append(data)
        until = time.thread_time() + WORK_S * (data == b"work")
        while time.thread_time() < until:
            pass
        if data == b"fail":
            raise ValueError("a bug")


class End:
    """A connection with its transport, which is started."""

    def __init__(self, pumps: Pumps, usage: Usage | None = None) -> None:
        self._connection = TcpConnection(Endpoint(1, 1), Endpoint(2, 2), iss=0, mss=1000)
        self._connection.rcv.window_field()
        self.protocol = Recorder()
        transport = StackTransport(pumps, self._connection, self.protocol)
        transport.usage = usage
        transport.start()

    def receive(self, data: bytes) -> None:
        self._connection.rcv.accept(self._connection.rcv.next, data, False)
        self._connection.notify()


async def _settle() -> None:
    for _ in range(3):
        await asyncio.sleep(0)


async def test_no_data_comes_before_connection_made() -> None:
    pumps = Pumps(asyncio.get_running_loop(), None)
    old = End(pumps)
    await _settle()
    old.receive(b"first")
    new = End(pumps)
    new.receive(b"early")
    await _settle()
    assert new.protocol.calls == ["made", b"early"]


async def test_each_program_pays_for_its_own_and_one_that_fails_stops_no_other() -> None:
    loop, errors = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(str(context["exception"])))
    pumps, idle, busy = Pumps(loop, None), Usage(), Usage()
    ends = [End(pumps, usage) for usage in (idle, busy, None, idle)]
    await _settle()
    for end, data in zip(ends, (b"fail", b"work", b"work", b"last"), strict=True):
        end.receive(data)
    await _settle()
    assert errors == ["a bug"]
    assert ends[-1].protocol.calls == ["made", b"last"]
    assert idle.cpu_s < WORK_S <= busy.cpu_s < 2 * WORK_S
