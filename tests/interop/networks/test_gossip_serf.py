"""Members against a real serf agent and serf's own client, on real sockets."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import random
import re
import socket
from typing import TYPE_CHECKING, Any, cast

import pytest

from podwire.agents.gossip.core.events import (
    MemberChanged,
    MessageRejected,
    QueryReceived,
    UserEventReceived,
)
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Ack, Ping, emit_message
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import emit_tags
from podwire.agents.gossip.node.command import SERF
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.gossip_daemons import HostNetwork, running_member
from tests.support.networks.serf_agent import serf_agent
from tests.support.programs.shells import make_context
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.support.networks.serf_agent import SerfAgent

BLOCK = f"{OWN_PREFIX}.122"
KEY = bytes(range(32))


async def in_serf(serf: SerfAgent, holds: Callable[[dict[str, Any]], object], what: str) -> None:
    """Wait until something holds for ``serf members``."""
    async with asyncio.timeout(30):
        while not holds(await asyncio.to_thread(serf.members)):
            await asyncio.sleep(0.05)


@pytest.mark.thorough("plain")
@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "encrypted"])
async def test_serf_and_a_member_see_each_other(key: bytes | None, tmp_path: Path) -> None:
    ours, theirs = f"{BLOCK}.1", f"{BLOCK}.2"
    options = [] if key is None else [f"-encrypt={base64.b64encode(key).decode()}"]
    heard = tmp_path / "heard"
    options.append(f"-event-handler=user:ours=cat > {heard}")
    options.append("-event-handler=query:load=echo low")
    meta = emit_tags({"role": "test"})
    with serf_agent(theirs, "real", "-tag", "role=web", *options) as serf:
        async with running_member("podwire", ours, seeds=[theirs], key=key, meta=meta) as here:
            member = here.member

            def tags_of_serf() -> bytes:
                record = member.member("real")
                return b"" if record is None or record.state else record.meta

            await until(lambda: b"web" in tags_of_serf(), "serf is a member")
            expected = (f"{ours}:7946", "alive", {"role=test"})
            await in_serf(serf, lambda rows: rows.get("podwire") == expected, "we are a member")

            # Updates in both directions: each side changes its tags.
            here.do("set_meta", emit_tags({"role": "new"}))
            await asyncio.to_thread(serf.run, "tags", "-set", "role=db")
            await until(lambda: b"db" in tags_of_serf(), "serf has new tags")
            await in_serf(serf, lambda rows: rows["podwire"][2] == {"role=new"}, "our new tags")
            # Pings and their acks arrive, and no member is suspected.
            before = here.daemon.heard
            await until(lambda: here.daemon.heard >= before + 8, "more pings and answers")
            states = {e.member.state for e in here.events if isinstance(e, MemberChanged)}
            assert states == {MemberState.ALIVE}
            assert not [event for event in here.events if isinstance(event, MessageRejected)]

            # serf's own part: events, queries, coordinates, keys, goodbyes.
            output = await asyncio.to_thread(serf.run, "event", "deploy", "v2")
            assert "dispatched" in output
            await until(
                lambda: any(
                    isinstance(event, UserEventReceived)
                    and (event.name, event.payload) == ("deploy", b"v2")
                    for event in here.events
                ),
                "the event is heard",
            )
            output = await asyncio.to_thread(serf.run, "reachability")
            assert "Successfully contacted all live nodes" in output
            output = await asyncio.to_thread(serf.run, "rtt", "podwire")
            assert output.startswith("Estimated podwire <-> real rtt: ")
            output = await asyncio.to_thread(serf.run, "keys", "-list")
            if key is None:
                assert "podwire  Keyring is empty (encryption not enabled)" in output
            else:
                assert f"{base64.b64encode(key).decode()}  [2/2]" in output
            here.do("send_event", "ours", b"payload")
            await until(
                lambda: heard.exists() and heard.read_text() == "payload\n", "serf hears ours"
            )
            if key is None:
                await compare_clients(serf, ours, here.events)

            here.do("leave_now", [member.member("real")], now=asyncio.get_running_loop().time())
        await in_serf(serf, lambda rows: rows["podwire"][1] == "left", "we have left")


async def test_serf_responds_to_a_ping_that_includes_its_source() -> None:
    ours, theirs = f"{BLOCK}.3", f"{BLOCK}.4"
    loop = asyncio.get_running_loop()
    with serf_agent(theirs, "real"), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as here:
        here.setblocking(False)
        here.bind((ours, PORT))
        ping = emit_message(Ping(7, "real", parse_ip(ours), PORT, "helper", "asker"))
        async with asyncio.timeout(30):
            while True:
                with contextlib.suppress(TimeoutError, ConnectionError):
                    await loop.sock_sendto(here, ping, (theirs, PORT))
                    async with asyncio.timeout(0.2):
                        answer = parse_packet(await loop.sock_recv(here, 2048))
                        break
    assert [message.seq for message in answer if isinstance(message, Ack)] == [7]


async def compare_clients(serf: SerfAgent, host: str, events: list[Any]) -> None:
    """Drive a member with serf's client and with that of nodes: both print the same."""
    address, network = f"-rpc-addr={host}:7373", cast("Any", HostNetwork(host))

    async def both(*argv: str) -> str:
        verb, *rest = argv
        theirs = await asyncio.to_thread(serf.program.run, verb, address, *rest)
        shell, out, err = make_context()
        shell.network = network
        shell.kernel = Kernel("client", clock=lambda: 0.0, rng=random.Random(1))
        status = await SERF.run(shell, ["serf", verb, address, *rest])
        ours = out.text + err.text
        assert status in (0, 1)
        # Times and counters keep advancing, and responses arrive in any order.
        masked = [re.sub(r"_time = \d+|\d+\.\d+ (ms|sec)", "#", text) for text in (theirs, ours)]
        assert sorted(masked[0].split("\n")) == sorted(masked[1].split("\n"))
        return theirs

    assert f"podwire  {host}:7946" in await both("members")
    assert "Protocol Version: 5" in await both("members", "-detailed", "-status=alive")
    assert '"name": "real"' in await both(
        "members", "-format=json", "-name=re.*", "-tag", "role=d."
    )
    assert "health_score = 0" in await both("info")
    assert "Coalescing enabled: false" in await both("event", "-coalesce=false", "x", "y")
    assert "rtt: " in await both("rtt", "real")
    assert "Could not find" in await both("rtt", "nobody")
    assert "Response from 'real': low" in await both(
        "query", "-relay-factor=1", "-timeout=500ms", "load"
    )
    assert any(isinstance(event, QueryReceived) and event.name == "load" for event in events)
    assert "Total Acks: 1" in await both("query", "-node=real", "-timeout=500ms", "load", "now")
    assert "Successfully contacted all live nodes" in await both("reachability", "-verbose")
    assert "Successfully updated" in await both("tags", "-set", "zone=a", "-delete", "role")
    assert "zone=a" in await both("members")
    await both("keys", "-list")
    assert await both("force-leave", "nobody") == ""
    assert await both("force-leave", "-prune", "nobody") == ""
    assert "by contacting 1 nodes" in await both("join", serf.host)
    process = await asyncio.create_subprocess_exec(
        serf.program.path,
        "monitor",
        address,
        env=serf.program.env,
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdout is not None
    try:
        async with asyncio.timeout(60):
            while b"serf: EventMemberJoin: real " not in await process.stdout.readline():
                pass
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def test_a_real_agent_with_a_duplicate_name_exits(tmp_path: Path) -> None:
    hosts = [f"{BLOCK}.{number}" for number in (11, 12, 13, 14)]
    async with contextlib.AsyncExitStack() as stack:
        members = [
            await stack.enter_async_context(running_member(name, host, seeds=hosts[:3]))
            for name, host in zip(("a", "b", "c"), hosts[:3], strict=True)
        ]
        await until(lambda: all(len(here.member.members()) == 3 for here in members), "3 members")
        with serf_agent(hosts[3], "b", f"-join={hosts[0]}:7946") as serf:
            code = await asyncio.to_thread(serf.process.wait, 30)
        assert code == 0
        assert {r.state for r in members[0].member.members()} == {MemberState.ALIVE}
        assert members[0].member.member("b").ip == members[1].member.own.ip
