"""Plain members, without serf, against a real Prometheus Alertmanager."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.events import MessageRejected
from podwire.agents.gossip.core.streams import MemberState
from tests.support.bgp.bgp_peers import WAIT_S, find
from tests.support.loopback import OWN_PREFIX
from tests.support.networks.gossip_daemons import running_member
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Iterator

BLOCK = f"{OWN_PREFIX}.123"
CONFIG = "route: {receiver: none}\nreceivers: [{name: none}]\n"
TEMPLATES = Path("/usr/share/prometheus/alertmanager/default.tmpl")


@contextlib.contextmanager
def alertmanager(host: str, peer: str, home: Path) -> Iterator[None]:
    """Run one at ``host``; the test is skipped if the program is not there."""
    program = find("alertmanager", "usr/bin/prometheus-alertmanager")
    if program is None or not TEMPLATES.exists():
        pytest.skip("no prometheus-alertmanager with its templates; run .ci/install-peers")
    (home / "config.yml").write_text(CONFIG)
    command = [program.path, f"--config.file={home}/config.yml", f"--storage.path={home}/data"]
    command += [f"--web.listen-address={host}:9093", f"--cluster.peer={peer}:7946"]
    command += [f"--cluster.{kind}-address={host}:7946" for kind in ("listen", "advertise")]
    process = subprocess.Popen(
        command, env=program.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    try:
        yield
    finally:
        process.terminate()
        process.wait(timeout=WAIT_S)


def peers(host: str) -> set[str]:
    """The names of the peers that Alertmanager lists."""
    try:
        with urllib.request.urlopen(f"http://{host}:9093/api/v2/status", timeout=5) as answer:
            return {peer["name"] for peer in json.load(answer)["cluster"]["peers"]}
    except OSError:
        return set()


async def test_alertmanager_and_plain_members_see_each_other(tmp_path: Path) -> None:
    hosts = [f"{BLOCK}.{number}" for number in (21, 22, 23)]
    async with (
        running_member("one", hosts[0], seeds=hosts[:2], serf=False) as one,
        running_member("two", hosts[1], seeds=hosts[:2], serf=False) as two,
    ):
        await until(lambda: len(two.member.members()) == 2, "two members")
        with alertmanager(hosts[2], hosts[0], tmp_path):
            async with asyncio.timeout(WAIT_S):
                while not {"one", "two"} <= await asyncio.to_thread(peers, hosts[2]):
                    await asyncio.sleep(0.1)
            await until(lambda: len(two.member.members()) == 3, "all three")
            before = one.daemon.heard
            await until(lambda: one.daemon.heard >= before + 8, "pings and answers")
            assert {m.state for m in two.member.members()} == {MemberState.ALIVE}
        # It leaves gracefully.
        await until(lambda: MemberState.LEFT in {m.state for m in two.member.members()}, "two left")
        assert not [event for event in one.events if isinstance(event, MessageRejected)]
