"""Pods on the bridge: a pod with a reused address is reachable immediately."""

from __future__ import annotations

import random

import pytest

from podwire.agents.cni.bridge import BridgeConf, BridgePlugin
from podwire.agents.cni.result import AddressConf
from podwire.emulator.base.eras import ERAS
from podwire.emulator.net.addr import parse_ip
from tests.support.net.joined_kernels import Segment


@pytest.mark.parametrize("era", ["modern", "2017"])
def test_a_pod_that_reuses_a_deleted_pods_address_is_reachable_immediately(era: str) -> None:
    net = Segment(nodes=1)
    (kernel,) = net.kernels
    plugin = BridgePlugin(kernel, behavior=ERAS[era].cni, rng=random.Random(1))
    conf = BridgeConf.parse({"bridge": "cni0", "mtu": 1450})
    address = AddressConf(parse_ip("10.2.1.7"), 24, parse_ip("10.2.1.1"), 0)
    other = net.pod(0, 9)
    for name in ("first", "second"):
        kernel.netns_add(name)
        plugin.add(conf, (address,), (), netns=name, ifname="eth0")
        for asking in (kernel.root, other):
            assert net.ping(asking, "10.2.1.7"), name
        plugin.delete(netns=name, ifname="eth0")
