"""Peers on real sockets against one that is made with upstream's Go library."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.weave.core.mesh.events import ConnectionEnded
from podwire.agents.weave.core.mesh.mesh import Mesh
from podwire.agents.weave.core.mesh.settings import MeshSettings
from podwire.agents.weave.node.daemon import MeshDaemon
from podwire.agents.weave.node.node_addresses import NodeAddresses
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.weave_go import build_peer, go_peer
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from podwire.agents.weave.core.mesh.events import Event

# A block of loopback addresses of this process.
BLOCK = f"{OWN_PREFIX}.120"
OURS, THEIRS, FAR = f"{BLOCK}.1", f"{BLOCK}.2", f"{BLOCK}.3"
OUR_NAME, THEIR_NAME, FAR_NAME = "02:00:00:00:00:01", "02:00:00:00:00:02", "02:00:00:00:00:03"
# The close reasons when the remote side closes first.
ENDED = ("closed by the peer", "Connection reset by peer")
BOTH = pytest.mark.parametrize("password", [None, "secret"], ids=["plain", "encrypted"])


class HostNetwork:
    """The functions of ``StackNetwork`` that the daemon uses, on the host's real network."""

    def set_min_rto(self, port: int, seconds: float) -> None:
        assert not seconds, "only a dense mesh changes TCP's timers"

    async def create_datagram_endpoint(self, factory: Any, local: tuple[str, int]) -> Any:
        return await asyncio.get_running_loop().create_datagram_endpoint(factory, local_addr=local)

    async def create_server(self, factory: Any, host: str, port: int) -> Any:
        return await asyncio.get_running_loop().create_server(factory, host, port)


@pytest.fixture(scope="module")
def binary(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_peer(tmp_path_factory.mktemp("weave"))


@contextlib.asynccontextmanager
async def our_peer(
    events: list[Event], password: str | None = None, *, discovery: bool = True
) -> AsyncIterator[tuple[Mesh, MeshDaemon]]:
    addresses = NodeAddresses(OURS)
    mesh = Mesh(
        1 | 2 << 40,
        "podwire",
        MeshSettings(password=password.encode() if password else None, discovery=discovery),
        rng=random.Random(),
        new_key=lambda: os.urandom(32),
        now=asyncio.get_running_loop().time(),
        shown_address=addresses.shown,
        can_connect=addresses.can_connect,
    )
    network: Any = HostNetwork()
    daemon = MeshDaemon(mesh, network, addresses, OURS, events.append)
    ready = asyncio.Event()
    running = asyncio.create_task(daemon.run(ready.set))
    try:
        await ready.wait()
        yield mesh, daemon
    finally:
        running.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await running


def options(password: str | None, *more: str) -> list[str]:
    return [*more, *([f"-password={password}"] if password else [])]


@BOTH
async def test_a_real_peer_joins_and_both_know_the_same(binary: Path, password: str | None) -> None:
    events: list[Event] = []
    async with (
        our_peer(events, password) as (mesh, _),
        go_peer(binary, THEIRS, THEIR_NAME, *options(password, f"-peers={OURS}")) as theirs,
    ):
        topology = mesh.topology
        await until(
            lambda: any(link.peer == 1 | 2 << 40 for peer in topology.all()[1:]
                        for link in peer.connections),
            "the record of the other peer has arrived",
        )  # fmt: skip
        peer = topology.all()[1]
        assert (peer.name, peer.nickname) == (2 | 2 << 40, "go")
        for _ in range(200):
            status = await theirs.status()
            records = {each["Name"]: each for each in status["Peers"]}
            if records[OUR_NAME]["Connections"]:
                break
            await asyncio.sleep(0.02)
        record = records[OUR_NAME]
        own = topology.own
        assert (record["NickName"], record["UID"]) == ("podwire", own.uid)
        assert (record["ShortID"], record["Version"]) == (own.short_id, own.version)
        (link,) = record["Connections"]
        assert (link["Name"], link["Outbound"]) == (THEIR_NAME, False)
        assert status["Encryption"] == (password is not None)
        assert not [event for event in events if isinstance(event, ConnectionEnded)]


@BOTH
async def test_channels_that_only_others_know_pass_through(
    binary: Path, password: str | None
) -> None:
    events: list[Event] = []
    lonely = options(password, "-discovery=false", f"-peers={OURS}")
    async with (
        our_peer(events, password, discovery=False) as (mesh, _),
        go_peer(binary, THEIRS, THEIR_NAME, *lonely) as theirs,
        go_peer(binary, FAR, FAR_NAME, *lonely) as far,
    ):
        await until(lambda: len(mesh.connections) == 2, "both are connected")
        # They know of each other once the topology has arrived.
        for _ in range(500):
            if len((await theirs.status())["Peers"]) == len((await far.status())["Peers"]) == 3:
                break
            await asyncio.sleep(0.02)
        theirs.tell("broadcast hello")
        await far.said(f"broadcast {THEIR_NAME} hello")
        far.tell(f"unicast {THEIR_NAME} answer")
        await theirs.said(f"unicast {FAR_NAME} answer")
        assert far.lines.count(f"broadcast {THEIR_NAME} hello") == 1
        assert not any("hello" in line for line in theirs.lines)


async def test_a_wrong_password_is_named(binary: Path) -> None:
    events: list[Event] = []
    async with (
        our_peer(events, "right") as (mesh, _),
        go_peer(binary, THEIRS, THEIR_NAME, "-password=wrong", f"-peers={OURS}"),
    ):
        await until(lambda: bool(events), "the connection ends")
        (event,) = events[:1]
        assert isinstance(event, ConnectionEnded)
        assert event.connection.close_reason in (
            "a message cannot be decrypted: the passwords differ",
            *ENDED,
        )
        assert not mesh.connections
        assert len(mesh.topology.records) == 1


async def test_a_peer_without_a_password_is_rejected(binary: Path) -> None:
    events: list[Event] = []
    async with our_peer(events, "right") as (mesh, daemon), go_peer(binary, THEIRS, THEIR_NAME):
        daemon.connect([THEIRS])
        await until(lambda: any(isinstance(event, ConnectionEnded) for event in events), "refused")
        (target,) = mesh.targets.by_address.values()
        assert target.error in (
            "password specified, but peer requested an unencrypted connection",
            *ENDED,
        )
