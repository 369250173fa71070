"""The options that ``podwire capture`` prints for Wireshark."""

from __future__ import annotations

from podwire.cli.capture import wireshark_options


def test_each_emulated_and_real_port_is_named_once():
    machines = [{"vxlan_port": 8472, "carrier_port": 8473}] * 2 + [{"name": "unreachable"}]
    assert wireshark_options([6784, 8472], machines) == (
        "-d udp.port==6784,vxlan -d udp.port==8472,vxlan -d udp.port==8473,ip"
    )
