"""What the emulated kernel imports of the routes and rules that iproute2 adds to the real one."""

from __future__ import annotations

import logging

import pytest

from podwire.emulator.host.linux import link_device, route_import
from podwire.emulator.host.linux.core.capabilities import NAMES
from podwire.emulator.host.linux.host_namespaces import HostNamespaces
from podwire.emulator.net.addr import Prefix
from tests.e2e.testing.test_real_programs_ipv6 import NODE, dual_stack
from tests.e2e.testing.test_runner import children
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.waiting import until

pytestmark = pytest.mark.e2e


class Pod:
    def __init__(self, ns, namespaces):
        self._ns, self._namespaces = ns, namespaces

    async def ip(self, line):
        fields = {"env": {}, "sandbox": "pod", "capabilities": [NAMES.index("NET_ADMIN")]}
        argv = ["ip", *line.split()]
        program = await self._namespaces.start("run", (0, 1, 2), argv=argv, **fields)
        assert await program.ended == 0

    def routes(self, prefix):
        dst = Prefix.parse_any(prefix)
        return [*self._ns.layer(dst.network).main.at(dst)]

    async def add(self, prefix, options):
        """Add a route, and return its copy; all earlier changes have then been imported too."""
        await self.ip(f"route add {prefix} {options}")
        await until(lambda: self.routes(prefix))
        return self.routes(prefix)[0]


@pytest.fixture
async def pod():
    skip_without_namespaces()
    if not link_device.has_ipv6():
        pytest.skip("this kernel has no IPv6")
    before, kernel = children(), dual_stack()
    namespaces = HostNamespaces(kernel, logging.getLogger("namespaces"))
    await namespaces.get(kernel.netns("pod"), "web")
    yield Pod(kernel.netns("pod"), namespaces)
    kernel.netns_del("pod")
    await until(lambda: children() == before)


async def test_a_route_keeps_its_mtu(pod, caplog):
    multipath = "nexthop via 10.2.1.1 nexthop via 10.2.1.2"
    assert (await pod.add("10.7.0.0/24", "via 10.2.1.1 mtu 1200")).mtu == 1200
    assert (await pod.add("10.8.0.0/24", f"mtu 1250 {multipath}")).mtu == 1250
    assert (await pod.add("fd00:7::/64", f"via {NODE} mtu 1300")).mtu == 1300
    assert not caplog.messages  # Podwire's own table and rules cause no warning either.

    assert (await pod.add("10.9.0.0/24", "via 10.2.1.1 mtu 1200 advmss 1000")).mtu == 1200
    [warning] = caplog.messages
    assert "route to 10.9.0.0/24 is imported without options such as advmss" in warning


async def test_routes_that_are_not_imported_are_logged_once_for_each_cause(pod, caplog):
    ignored = {
        "10.7.0.0/24 dev eth0 tos 0x10": "10.7.0.0/24 is ignored: 'tos'",
        "10.7.0.0/24 dev eth0 table 100": "10.7.0.0/24 in table 100 is ignored",
        "10.7.0.0/24 dev eth0 table 1000": "10.7.0.0/24 in table 1000 is ignored",
        "local 10.7.0.0/24 dev eth0": "10.7.0.0/24 in table 255 is ignored",
        "throw 10.7.0.0/24": "10.7.0.0/24 is ignored: its type",
        "10.7.0.0/24 dev lo metric 5": "10.7.0.0/24 is ignored: its device",
        "fd00:7::/64 from fd00:8::/64 dev eth0": "fd00:7::/64 is ignored: 'from'",
    }
    for route in (*ignored, "10.8.0.0/24 dev eth0 table 1000"):
        await pod.ip(f"route add {route}")
    await pod.add("10.9.0.0/24", "dev eth0")

    assert not pod.routes("10.7.0.0/24")
    assert not pod.routes("fd00:7::/64")
    assert len(caplog.messages) == len(ignored)
    for warning in ignored.values():
        assert warning in caplog.text


async def test_an_appended_route_is_logged(pod, caplog):
    first = await pod.add("10.7.0.0/24", "via 10.2.1.1")
    await pod.ip("route append 10.7.0.0/24 via 10.2.1.2")
    await pod.add("10.9.0.0/24", "dev eth0")

    assert [*pod.routes("10.7.0.0/24")] == [first]
    [warning] = caplog.messages
    assert "second route to 10.7.0.0/24 is ignored" in warning


async def test_a_route_with_tos_does_not_hide_the_one_for_all_traffic(pod):
    await pod.ip("route add 10.7.0.0/24 tos 0x10 via 10.2.1.1")
    assert (await pod.add("10.7.0.0/24", "dev eth0")).gateway is None


@pytest.mark.parametrize("family", ["-4", "-6"])
async def test_a_rule_is_logged(pod, caplog, family):
    await pod.ip(f"{family} rule add fwmark 1 table 7 pref 50")
    await until(lambda: caplog.messages)
    [warning] = caplog.messages
    assert "routing rule 50 is ignored" in warning


async def test_the_number_of_logged_causes_is_limited(pod, caplog, monkeypatch):
    monkeypatch.setattr(route_import, "MAX_LOGGED_CAUSES", 2)
    for table in (5, 6, 7):
        await pod.ip(f"route add 10.7.0.0/24 dev eth0 table {table}")
    await pod.add("10.9.0.0/24", "dev eth0")
    _, last = caplog.messages
    assert "further cases are not logged" in last
