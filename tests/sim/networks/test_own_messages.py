"""A capture decodes the messages of networks that users write."""

from __future__ import annotations

from pathlib import Path

import podwire

ROOT = Path(__file__).parents[3]
NETWORK = """
import json

from podwire.networks import MessageParser, ProtocolMessage
from tests.support.networks import beacon_network


def parse(payload):
    yield ProtocolMessage("beacon", "peers", {"count": len(json.loads(payload))})


class Decoded(beacon_network.Beacon):
    @classmethod
    def message_parsers(cls):
        return [MessageParser("udp", beacon_network.PORT, parse)]
"""


def assert_shown(network: Path, port: int, line: str) -> None:
    async def main() -> None:
        async with podwire.Cluster(network=network, nodes=2, dns=False, time="virtual") as cluster:
            async with cluster.capture("node-0") as packets:
                command = ("tcpdump", "-nvi", "eth0", "-c", "10", f"udp port {port}")
                tcpdump = await cluster.exec("node-0", *command)
            assert line in tcpdump.stdout
            assert line in {str(message) for packet in packets for message in packet.messages}

    podwire.run(main, time="virtual")


def test_a_routing_protocol_needs_no_parser() -> None:
    assert_shown(ROOT / "examples/routing/link_state.py", 1021, "routed hello")


def test_a_network_in_a_file_supplies_its_parser(tmp_path: Path) -> None:
    file = tmp_path / "decoded.py"
    file.write_text(NETWORK)
    assert_shown(file, 7000, "beacon peers: count 2")
