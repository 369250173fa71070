"""Our speaker on an emulated kernel peers with a real BIRD 2 over IPv6, through a TAP device.

Run it in a new network namespace, with a directory and ``direct`` or ``multihop``.  It prints what
both sides have learned as JSON.
"""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import random
import struct
import subprocess
import sys
from pathlib import Path

from podwire.agents.bird.core.config import BfdConfig, BfdOptions, DirectConfig, KernelConfig
from podwire.agents.bird.core.filters.language import ACCEPT_ALL
from podwire.agents.bird.core.net import Afi
from podwire.agents.bird.wire_speaker import WireSpeaker
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.aio.kernel_driver import KernelDriver
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.kernel import Kernel
from tests.support.bgp.bgp_peers import Bird, bird2, bird2_client, until
from tests.support.bgp.bgp_speakers import bgp, channel, speaker_config

TUNSETIFF, TAP_WITHOUT_INFO = 0x400454CA, 0x1002
OURS, THEIRS = "fd00:1::1", "fd00:1::2"
OUR_BLOCK, THEIR_BLOCK = "fd00:a::40/122", "fd00:b::80/122"
BIRD = """
log stderr all;
router id 10.0.0.2;
protocol device {{}}
protocol direct {{ ipv6; }}
protocol static {{ ipv6; route {block} blackhole; }}
protocol kernel {{ ipv6 {{ export where source = RTS_BGP; }}; }}
protocol bfd {{}}
protocol bgp ours {{
  local {theirs} as 65002; neighbor {ours} as 65001; {mode}; {bfd}
  ipv6 {{ import all; export where source = RTS_STATIC; }};
}}
"""


def shell(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def join_kernels(kernel: Kernel) -> None:
    """Connect the emulated eth0 to the real one."""
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", b"eth0", TAP_WITHOUT_INFO))
    shell(
        "sysctl -qw net.ipv6.conf.eth0.accept_dad=0; ip link set lo up;"
        f"ip link set eth0 address 02:00:00:00:00:02 up; ip addr add {THEIRS}/64 dev eth0 nodad"
    )
    root = kernel.root
    root.link_add("eth0", "tap", mac=bytes((2, 0, 0, 0, 0, 1)))
    root.sysctl["net.ipv6.conf.eth0.accept_dad"] = 0
    device = root.device("eth0")

    def transmit(frame: bytes) -> None:
        os.write(tap, frame)

    device.attach(transmit)
    root.link_set("eth0", up=True)
    root.addr_add("eth0", parse_address(OURS), 64, nodad=True)
    asyncio.get_running_loop().add_reader(tap, lambda: device.write(os.read(tap, 65536)))


async def peer(bird: Bird, *, is_direct: bool) -> dict[str, object]:
    loop = asyncio.get_running_loop()
    kernel = Kernel("ours", clock=loop.time, rng=random.Random(1), ipv6=True)
    KernelDriver(kernel, loop=loop).start()
    join_kernels(kernel)
    bird.start()
    session = bgp(
        "bird",
        THEIRS,
        local_as=65001,
        peer_as=65002,
        multihop=0 if is_direct else 64,
        ipv4=None,
        ipv6=channel(),
        bfd=BfdOptions() if is_direct else None,
    )
    config = speaker_config(
        "10.0.0.1",
        [session],
        [OUR_BLOCK],
        afi=Afi.IPV6,
        kernel=KernelConfig(export_filter=ACCEPT_ALL),
        direct=DirectConfig(),
        bfd=BfdConfig(),
    )
    ours = WireSpeaker(StackNetwork(kernel.root), config, listens=True, namespace=kernel.root)
    task = asyncio.create_task(ours.run(RoleEnv(real_clock(), random.Random(2))))

    def gateways() -> list[str]:
        routes = (each for each in kernel.root.routes(version=6) if str(each.dst) == THEIR_BLOCK)
        return [f"{format_ip(each.gateway or 0)} {each.dev} {each.metric}" for each in routes]

    await until(gateways, "BIRD's route is in our kernel")
    await until(lambda: shell(f"ip -6 route show {OUR_BLOCK}"), "our route is in Linux")
    await until(lambda: all(row.state == "Up" for row in ours.bfd_rows()), "BFD is up")
    found = {
        "ours": gateways(),
        "linux": shell(f"ip -6 route show {OUR_BLOCK}"),
        "bird": bird.ask(f"show route all {OUR_BLOCK}"),
        "bfd": [row.neighbor for row in ours.bfd_rows()],
    }
    bird.ask("disable static1")
    await until(lambda: not gateways(), "BIRD's route is withdrawn")
    task.cancel()
    return found


def main(directory: Path, mode: str) -> None:
    program, client, is_direct = bird2(), bird2_client(), mode == "direct"
    assert program is not None
    assert client is not None
    text = BIRD.format(
        block=THEIR_BLOCK, ours=OURS, theirs=THEIRS, mode=mode, bfd="bfd on;" * is_direct
    )
    bird = Bird(program, client, directory, text)
    try:
        print(json.dumps(asyncio.run(peer(bird, is_direct=is_direct))))
    finally:
        bird.stop()


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
