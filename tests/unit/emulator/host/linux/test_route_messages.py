"""Messages that iproute2 cannot cause on demand: the kernel's cache, and those of older kernels."""

from __future__ import annotations

import socket
import struct

import pytest

from podwire.emulator.host.linux.core.route_messages import parse_route, rule_omission
from podwire.emulator.host.linux.netlink import FRA_PRIORITY, RTA_OIF, attribute

NAMES = {2: "eth0"}


def header(*, table=254, protocol=3, kind=1, flags=0):
    return struct.pack("=8BI", socket.AF_INET6, 0, 0, 0, table, protocol, 0, kind, flags)


@pytest.mark.parametrize(
    "fields",
    [{"flags": 0x200}, {"table": 255}, {"table": 255, "kind": 2, "protocol": 0}],
    ids=["cached-path-mtu", "old-multicast-route", "old-local-route"],
)
def test_the_kernels_unmarked_routes_are_neither_imported_nor_logged(fields):
    device = attribute(RTA_OIF, 2)
    assert parse_route(header() + device, NAMES).route.dev == "eth0"
    assert parse_route(header(**fields) + device, NAMES) == (None, None)


def test_a_rule_of_unknown_origin_is_not_logged():
    assert rule_omission(header() + attribute(FRA_PRIORITY, 32766)) is None
