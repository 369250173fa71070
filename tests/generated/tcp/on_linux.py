"""The program within user-mode-linux: measures the rows of a table, and replaces that file.

Each row has a client, a router and a server in network namespaces of their own.  netem is on both
of the router's devices: on a sender's, TCP small queues would keep its queue short.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.generated.tcp import table, workloads
from tests.generated.tcp.workloads import PORT, End, Run, Stream

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.generated.tcp.rows import Row

# That of flannel's pods.
MTU: Final = 1450
SERVER: Final = "10.0.2.2"
# A row is repeated until its goodput has this standard error, or the time of its phase is over.
STANDARD_ERROR: Final = 0.03
STEADY_RUNS: Final = 3
RANDOM_RUNS: Final = 10
# The kernel has one slow CPU, so fast rows run alone, and requests apart from transfers.
PHASES_S: Final = {"fast": 25, "requests": 65, "transfers": 165}
# The expected goodput of all concurrent runs, which takes about a third of the CPU.
MAX_KBIT: Final = 30_000
# Requests wake up the event loop, so their packets count this many times.
REQUEST_COST: Final = 5
# So that a random row has enough runs in time, it gets a path for each of these in one run.
SECONDS_PER_PATH: Final = 1.5
MAX_PATHS: Final = 3
# Between the starts of two runs.
STAGGER_S: Final = 0.05
_ZEROS: Final = memoryview(bytearray(20_000_000))


class _BlockingEnd:
    """For transfers, where an event loop that woke up for each packet would exhaust the CPU.

    Requests use ``Stream``, because each switch between threads takes a millisecond.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        sock.setblocking(True)

    async def send(self, size: int) -> None:
        await asyncio.to_thread(self._socket.sendall, _ZEROS[:size])

    async def receive(self, size: int) -> None:
        discard_all = socket.MSG_WAITALL | socket.MSG_TRUNC
        assert await asyncio.to_thread(self._socket.recv_into, _ZEROS, size, discard_all) == size


@contextlib.contextmanager
def _within(namespace: int) -> Iterator[None]:
    with Path("/proc/thread-self/ns/net").open("rb") as own:
        os.setns(namespace)
        try:
            yield
        finally:
            os.setns(own)


def _new_namespace() -> int:
    os.unshare(os.CLONE_NEWNET)
    # Without saved metrics, a run learns nothing from the one before it.
    settings = {"tcp_congestion_control": "reno", "tcp_no_metrics_save": "1", "ip_forward": "1"}
    for name, value in settings.items():
        Path("/proc/sys/net/ipv4", name).write_text(value)
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _batch(namespace: int, program: str, *lines: str) -> None:
    with _within(namespace):
        subprocess.run([program, "-batch", "-"], input="\n".join(lines), text=True, check=True)


def _device(name: str, side: int, host: int) -> list[str]:
    """Return ip's commands for a device that sends single packets, and needs no ARP."""
    peer = 3 - host
    return [
        f"link set {name} address 02:00:00:00:0{side}:0{host} mtu {MTU} gso_max_segs 1 up",
        f"address add 10.0.{side}.{host}/24 dev {name}",
        f"neighbor add 10.0.{side}.{peer} lladdr 02:00:00:00:0{side}:0{peer} dev {name}",
    ]


class _Path:
    """A client and a server, with a row's link between them."""

    def __init__(self, row: Row) -> None:
        self.row = row
        self._ends = _new_namespace(), _new_namespace()
        router = _new_namespace()
        commands = []
        for side, end in enumerate(self._ends, 1):
            peer = f"eth0 netns /proc/{os.getpid()}/fd/{end}"
            commands += [f"link add r{side} type veth peer {peer}", *_device(f"r{side}", side, 1)]
        _batch(router, "ip", *commands)
        _batch(router, "tc", *(f"qdisc add dev r{side} root netem {row.netem}" for side in (1, 2)))
        for side, end in enumerate(self._ends, 1):
            _batch(end, "ip", *_device("eth0", side, 2), f"route add default via 10.0.{side}.1")

    def _retransmissions(self) -> int:
        total = 0
        for end in self._ends:
            with _within(end):
                total += workloads.retransmissions(Path("/proc/thread-self/net/snmp").read_text())
        return total

    async def run(self) -> Run:
        with _within(self._ends[0]):
            client = socket.socket()
        with _within(self._ends[1]):
            listener = socket.create_server((SERVER, PORT))
        loop, before = asyncio.get_running_loop(), self._retransmissions()
        with listener, contextlib.ExitStack() as stack:
            stack.enter_context(client)

            async def end_of(sock: socket.socket) -> End:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if not self.row.load:
                    return _BlockingEnd(sock)
                transport, end = await loop.create_connection(Stream, sock=sock.dup())
                stack.callback(transport.close)
                return end

            async def accept() -> End:
                sock, _ = await loop.sock_accept(listener)
                return await end_of(stack.enter_context(sock))

            listener.setblocking(False)
            client.setblocking(False)
            await loop.sock_connect(client, (SERVER, PORT))
            end = await end_of(client)
            run = await workloads.measure(self.row, end, loop.create_task(accept()))
            run = run._replace(retransmissions=self._retransmissions() - before)
        # Lets the last packets leave the queues.
        await asyncio.sleep(4 * self.row.delay / 1000)
        return run


def _seconds(row: Row) -> float:
    return row.size * (workloads.REQUESTS if row.load else 1) / 125 / row.expected_kbit


def _cost(row: Row) -> float:
    return row.expected_kbit * (REQUEST_COST if row.load else 1)


def _paths_of(row: Row) -> list[_Path]:
    count = min(math.ceil(_seconds(row) / SECONDS_PER_PATH), MAX_PATHS) if row.is_random else 1
    return [_Path(row) for _ in range(count)]


def _phase_of(row: Row) -> str:
    return "fast" if row.expected_kbit > MAX_KBIT else "requests" if row.load else "transfers"


def _is_settled(row: Row, runs: list[Run]) -> bool:
    if not row.is_random:
        return len(runs) >= STEADY_RUNS
    # The goodput of requests is steady, but their latencies are not.
    least = RANDOM_RUNS * (3 if row.load else 1)
    return len(runs) >= least and workloads.spread(runs) <= STANDARD_ERROR * math.sqrt(len(runs))


async def _start_threads(count: int) -> None:
    """Start the threads in advance, because that stalls the process."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(count))
    barrier = threading.Barrier(count)
    await asyncio.gather(*(asyncio.to_thread(barrier.wait) for _ in range(count)))


async def _record(paths: list[_Path], runs: dict[Row, list[Run]], duration_s: float) -> None:
    """Run each path repeatedly, and as many of them concurrently as the CPU allows."""
    await _start_threads(1 + 2 * sum(not path.row.load for path in paths))
    deadline = time.monotonic() + duration_s
    started = dict.fromkeys(runs, 0)
    running: dict[asyncio.Task[Run], _Path] = {}
    idle = [*paths]
    while idle or running:
        path = min(idle, key=lambda each: started[each.row], default=None)
        if path and started[path.row] and time.monotonic() + _seconds(path.row) > deadline:
            idle.remove(path)
            continue
        load = sum(_cost(each.row) for each in running.values())
        if path and (not running or load + _cost(path.row) <= MAX_KBIT):
            idle.remove(path)
            started[path.row] += 1
            running[asyncio.create_task(path.run())] = path
            await asyncio.sleep(STAGGER_S)
            continue
        done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            path = running.pop(task)
            runs[path.row].append(task.result())
            if not _is_settled(path.row, runs[path.row]):
                idle.append(path)


def main(file: Path) -> None:
    """Measure the rows, phase by phase."""
    rows = table.load(file)
    runs: dict[Row, list[Run]] = {row: [] for row in rows}
    for phase, duration_s in PHASES_S.items():
        if paths := [path for row in rows if _phase_of(row) == phase for path in _paths_of(row)]:
            started, cpu_s = time.monotonic(), _busy_s()
            asyncio.run(_record(paths, runs, duration_s))
            seconds = time.monotonic() - started
            print(f"{phase}: {seconds:.0f} s, with {_busy_s() - cpu_s:.0f} s of CPU", flush=True)
    kernel = os.uname().release
    table.save({row: rows[row]._replace(kernel=kernel, runs=runs[row]) for row in rows}, file)


def _busy_s() -> float:
    uptime_s, idle_s = map(float, Path("/proc/uptime").read_text().split())
    return uptime_s - idle_s


if __name__ == "__main__":
    main(Path(sys.argv[1]))
