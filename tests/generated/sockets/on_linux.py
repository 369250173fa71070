"""Runs a program on Linux, which needs root, ``ip`` and ``tc``.

The client, the server and a router between them are processes, each in a new network namespace.
A crash is SIGKILL, and a cut turns off the router's forwarding.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import multiprocessing
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tests.generated.sockets.pacing import SETTLE_S, Pacing
from tests.generated.sockets.peers import Peer, create_peer
from tests.generated.sockets.programs import PEERS, Program
from tests.generated.workers import run_all

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence
    from multiprocessing.connection import Connection

CLONE_NEWNET: Final = 0x40000000
SUBNETS: Final = {"client": "10.9.1", "server": "10.9.2"}
# Without a rate limit, a whole flood could be delivered during one system call.
QDISC: Final = "tbf rate 200mbit burst 128k limit 16m"
# Workers, each with a program that mostly waits.
MAX_CONCURRENT: Final = 40
# More than the keepalive and window probes of both peers in ``SETTLE_S``.
PROBE_BYTES: Final = 1000
# Linux's defaults, except that the receive buffer cannot grow to hold a flood.
BUFFERS: Final = {"tcp_rmem": "4096 131072 1048576", "tcp_wmem": "4096 16384 4194304"}
FORWARDING: Final = Path("/proc/sys/net/ipv4/ip_forward")


def run(programs: Sequence[Program]) -> list[list[list[str]]]:
    """Return, for each program, the events of each step."""
    outcomes = dict(run_all(_run_as_router, programs, MAX_CONCURRENT))
    return [outcomes[program] for program in programs]


def _enter_new_namespace() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        reason = os.strerror(ctypes.get_errno())
        sys.exit(f"cannot create a network namespace: {reason}; run as root, or use stored seeds")


def _configure(tool: str, *commands: str) -> None:
    subprocess.run([tool, "-batch", "-"], input="\n".join(commands), text=True, check=True)


def _peer_main(program: Program, name: str, pipe: Connection) -> None:
    _enter_new_namespace()
    _configure(
        "ip",
        f"link add eth0 mtu 1450 up type veth peer name {name} mtu 1450 netns {os.getppid()}",
        f"address add {SUBNETS[name]}.2/24 dev eth0",
        f"route add default via {SUBNETS[name]}.1 congctl cubic",
    )
    for sysctl, value in BUFFERS.items():
        FORWARDING.with_name(sysctl).write_text(value)
    (other,) = set(PEERS) - {name}
    asyncio.run(_serve_requests(create_peer(program, name, f"{SUBNETS[other]}.2"), pipe))


async def _serve_requests(peer: Peer, pipe: Connection) -> None:
    def respond() -> None:
        method, *arguments = pipe.recv()
        pipe.send(getattr(peer, method)(*arguments))

    loop, parent = asyncio.get_running_loop(), multiprocessing.parent_process()
    assert parent is not None
    loop.add_reader(pipe, respond)
    loop.add_reader(parent.sentinel, os._exit, 1)
    await asyncio.Event().wait()


class _PeerProcess:
    """Starts a peer, and connects it to the router."""

    def __init__(self, program: Program, name: str) -> None:
        self._pipe, far = multiprocessing.Pipe()
        self._process = multiprocessing.get_context("fork").Process(
            target=_peer_main, args=(program, name, far), daemon=True
        )
        self._process.start()
        far.close()
        self.call("events")  # it responds when its link exists
        # Like that of a pod, the namespace outlives a crash.
        self._namespace = os.open(f"/proc/{self._process.pid}/ns/net", os.O_RDONLY)
        _configure("ip", f"address add {SUBNETS[name]}.1/24 dev {name}", f"link set {name} up")
        _configure("tc", f"qdisc add dev {name} root {QDISC}")

    def call(self, *request: str) -> Any:
        self._pipe.send(request)
        return self._pipe.recv()

    def is_asleep(self) -> bool:
        threads = Path(f"/proc/{self._process.pid}/task").iterdir()
        try:
            return all("S (sleeping)" in (each / "status").read_text() for each in threads)
        except FileNotFoundError, ProcessLookupError:  # a thread has just exited
            return False

    def kill(self) -> None:
        self._process.kill()
        self._process.join()

    def close(self) -> None:
        self.kill()
        self._pipe.close()
        os.close(self._namespace)


def _routed_bytes() -> int:
    devices = Path("/proc/net/dev").read_text().splitlines()[2:]
    return sum(int(line.partition(":")[2].split()[0]) for line in devices)


def _await_quiet(peers: Collection[_PeerProcess]) -> None:
    """Wait until the peers sleep and send no more than probes, however busy the host is."""
    while True:
        before, were_asleep = _routed_bytes(), all(peer.is_asleep() for peer in peers)
        time.sleep(SETTLE_S)
        are_asleep = all(peer.is_asleep() for peer in peers)
        if were_asleep and are_asleep and _routed_bytes() - before < PROBE_BYTES:
            return


def _run_as_router(program: Program) -> tuple[Program, list[list[str]]]:
    """Move this worker into a new namespace, and run a program from there."""
    _enter_new_namespace()
    FORWARDING.write_text("1")
    with (
        contextlib.closing(_PeerProcess(program, "client")) as client,
        contextlib.closing(_PeerProcess(program, "server")) as server,
    ):
        return program, _run_steps(program, {"client": client, "server": server})


def _run_steps(program: Program, peers: dict[str, _PeerProcess]) -> list[list[str]]:
    pacing, outcome = Pacing(), []
    for step in program.steps:
        if step.actor == "network":
            FORWARDING.write_text("0" if step.operation == "cut" else "1")
        elif step.operation == "crash":
            peers.pop(step.actor).kill()
        else:
            peers[step.actor].call("begin", step.operation, step.argument)
        wait_s = pacing.wait_s(step, time.monotonic())
        _await_quiet(peers.values())
        if wait_s > SETTLE_S:  # only now is it certain that the step's timers have started
            time.sleep(wait_s - SETTLE_S)
            _await_quiet(peers.values())
        outcome.append([f"{name} {each}" for name in peers for each in peers[name].call("events")])
        for peer in peers.values():
            peer.call("clear_events")
    return outcome
