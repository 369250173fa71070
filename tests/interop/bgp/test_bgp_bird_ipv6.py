"""A real BIRD 2 peers with our speaker over IPv6."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import random
import socket
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.core.net import Afi, parse_address
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.daemon import BirdDaemon
from tests.support.bgp.bgp_daemons import alive
from tests.support.bgp.bgp_peers import NO_BIRD2, Bird, bird2, bird2_client, until
from tests.support.bgp.bgp_speakers import bgp, channel, speaker_config

if TYPE_CHECKING:
    from pathlib import Path

BIRD2, CLIENT = bird2(), bird2_client()
pytestmark = pytest.mark.skipif(BIRD2 is None or CLIENT is None, reason=NO_BIRD2)
ON_LOOPBACK = """
router id 10.0.0.2;
protocol device {{}}
protocol bgp ours {{
  local ::1 port {port} as 65002; neighbor ::1 as 65001; multihop; passive; strict bind;
  password "hush"; ttl security; ipv6 {{ import all; export none; }};
}}
"""


@pytest.mark.root
@pytest.mark.skipif(
    os.geteuid() != 0 or not os.path.exists("/dev/net/tun"), reason="needs root and /dev/net/tun"
)
@pytest.mark.parametrize(
    ("mode", "next_hop", "bfd"),
    [("direct", "fd00:1::1 fe80::ff:fe00:1", ["fd00:1::2"]), ("multihop", "fd00:1::1", [])],
)
def test_routes_reach_both_kernels(
    mode: str, next_hop: str, bfd: list[str], tmp_path: Path
) -> None:
    module = "tests.support.bgp.ipv6_peering"
    done = subprocess.run(
        ["unshare", "--net", sys.executable, "-m", module, str(tmp_path), mode],
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert found["ours"] == ["fd00:1::2 eth0 1024"]
    assert found["linux"].startswith("fd00:a::40/122 via fd00:1::1 dev eth0 proto bird")
    assert f"BGP.next_hop: {next_hop}\n" in found["bird"]
    assert found["bfd"] == bfd


async def test_a_host_socket_has_a_password_and_ttl_security(tmp_path: Path) -> None:
    assert BIRD2 is not None
    assert CLIENT is not None
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6) as free:
            port = free.getsockname()[1]
    except OSError:
        pytest.skip("the host has no IPv6")
    session = bgp(
        "bird",
        "::1",
        local_as=65001,
        peer_as=65002,
        neighbor_port=port,
        password="hush",
        ttl_security=True,
        ipv4=None,
        ipv6=channel(next_hop_address=parse_address("fd00:1::1")),
    )
    config = speaker_config("10.0.0.1", [session], ["fd00:a::/64"], afi=Afi.IPV6)
    speaker = Speaker(config, random.Random(1), now=asyncio.get_running_loop().time())
    bird = Bird(BIRD2, CLIENT, tmp_path, ON_LOOPBACK.format(port=port))
    try:
        bird.start()
        async with alive(BirdDaemon(speaker, logging.getLogger("bird"), listen=None)):
            await until(lambda: "fd00:a::/64" in bird.ask("show route"), "BIRD has our route")
    finally:
        bird.stop()
