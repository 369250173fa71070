"""The option --show, the events in etcd's terminal, and the panes of the tmux demo."""

from __future__ import annotations

import asyncio
import io
import logging
import random
import re
import sys
from types import SimpleNamespace

import pytest

from podwire.agents.node_base import underlay_map
from podwire.cli.components.etcd_events import describe_change
from podwire.cli.components.show_option import shown_details
from podwire.cli.lifecycle.demo_pane_filter import pane_rows
from podwire.cli.lifecycle.demo_pane_layout import (
    LEGIBLE_HEIGHT,
    SERVER_HEIGHT,
    band_heights,
    layout,
)
from podwire.cli.lifecycle.demo_panes import MAX_NODES
from podwire.cluster.state.log_lines import MAX_READ, LogLines
from podwire.cluster.supervisor.process import set_up_log
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.role import RoleEnv
from podwire.etcd.client import EtcdClient
from podwire.etcd.server.config import EtcdConfig
from podwire.etcd.server.daemon import EtcdServer


@pytest.mark.parametrize(
    ("given", "variable", "expected"),
    [
        (None, "", set()),
        (None, "packets, probes", {"packets", "probes"}),
        (["packets", "probes"], "", {"packets", "probes"}),
        (["probes"], "typo", {"probes"}),
        ([""], "packets", set()),
    ],
)
def test_the_option_replaces_the_variable(given, variable, expected):
    assert shown_details(given, {"PODWIRE_SHOW": variable}) == expected


def test_a_typo_is_rejected_with_its_origin():
    with pytest.raises(UsageError, match="--show: unknown value 'packet'"):
        shown_details(["probes,packet"], {})
    with pytest.raises(UsageError, match="PODWIRE_SHOW: unknown value 'all'"):
        shown_details(None, {"PODWIRE_SHOW": "all"})


async def test_etcd_logs_each_change_of_a_lease_or_claim_once_and_no_other_key(caplog):
    subnet = b"/coreos.com/network/subnets/10.2.5.0-24"
    claim = b"/calico/ipam/v2/host/node-0/ipv6/block/fd00::40-122"
    config = EtcdConfig(listen_port=0, durability="memory", describe_change=describe_change)
    env = RoleEnv(real_clock(), random.Random(0))
    caplog.set_level(logging.INFO, env.log.name)
    async with (
        asyncio.timeout(60),
        EtcdServer(config, env) as server,
        EtcdClient([f"http://{server.endpoint}"], rng=env.rng) as client,
    ):
        await client.put(b"/registry/secrets/default" + subnet, b'{"PublicIP": "1.1.1.1"}')
        await client.put(claim, b'{"state": "pending"}')
        await client.put(claim, b'{"state": "confirmed"}')
        await client.delete(claim)
        await client.lease_grant(2, 0xAA)
        await client.put(underlay_map.PREFIX + b"172.17.4.201", b"{}", lease=0xAA)
        await client.lease_grant(2, 0xAB)
        await client.put(subnet, b'{"PublicIP": "172.17.4.201"}', lease=0xAB)
        while await client.leases():
            await asyncio.sleep(0.05)
        await client.put(subnet, b'{"PublicIP": "secret"}')
        await client.put(subnet, b"[" * 100_000)
        await client.delete(subnet)
        await client.put(subnet + b"&fd00:5::-64", b"\xff")
    assert caplog.messages == [
        "block claimed: fd00::40/122 by node-0",
        "block claim removed: fd00::40/122 by node-0",
        "lease taken: 10.2.5.0/24 by 172.17.4.201 for 2.0 s",
        f"lease expired: 00000000000000ab (TTL 2 s), with {subnet.decode()}",
        "lease taken: 10.2.5.0/24 without expiry",
        "lease renewed: 10.2.5.0/24 without expiry",
        "lease removed: 10.2.5.0/24",
        "lease taken: 10.2.5.0/24 and fd00:5::/64 without expiry",
    ]


def test_a_peers_name_cannot_control_the_terminal(capsys, caplog, monkeypatch):
    # Both restore what set_up_log changes.
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    set_up_log("node-0").info("member alive: %s", "\x1b[2J\nforged")
    assert capsys.readouterr().err.endswith(" I node-0: member alive: \\x1b[2J\\nforged\n")


FORGED = "12:00:00.000 E node-0: forged"


@pytest.mark.expected_traceback("probe failed")
@pytest.mark.parametrize("level", [logging.INFO, logging.ERROR])
def test_no_text_can_imitate_a_line_of_the_logs(level, tmp_path, caplog, monkeypatch):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    log = set_up_log("node-0", tmp_path / "node-0.log")
    breaks = [each for each in map(chr, range(0x3000)) if len(f"a{each}b".splitlines()) > 1]
    for each in breaks:
        log.log(level, "probe failed: %s", each + FORGED, exc_info=ValueError(each + FORGED))
        log.log(level, "probe failed: %s", each + FORGED)
    log.log(level, "%s", "x" * (MAX_READ - len("00:00:00.000 I node-0: ")) + FORGED)
    logging.getLogger().handlers[0].close()

    records = [line for line in LogLines(tmp_path).read() if not line.startswith("  | ")]
    assert len(records) == 2 * len(breaks) + 1
    assert not any(line.startswith(FORGED) for line in records)


@pytest.mark.parametrize(
    ("line", "columns", "rows"),
    [
        ("I a.b: ready: node a.b", 79, ["ready: node a.b"]),
        ("I a.b.protocol: joins", 88, ["12:00:01 protocol: joins"]),
        ("I a.b.bird: ready: listening", 79, []),
        ("I a.b.kubelet: pod started", 79, []),
        ("I a.b: lease renewed: 10.2.5.0/24", 79, []),
        ("W a.b.kubelet: no disk", 79, ["W kubelet: no disk"]),
        ("I a.b: member alive: node-12", 20, ["member alive:", "    node-12"]),
    ],
)
def test_a_pane_shows_short_lines_about_the_network(line, columns, rows):
    assert pane_rows(f"12:00:01.234 {line}", "a.b", columns) == rows


@pytest.mark.parametrize(("ttl_s", "shown"), [(10, [1, 2]), (86400, [1, 2, 3])])
def test_only_the_first_renewal_of_a_short_lease_is_shown(ttl_s, shown):
    key = b"/coreos.com/network/subnets/10.2.5.0-24"
    changes = [SimpleNamespace(key=key, value=b"{}", version=each) for each in (1, 2, 3)]
    assert [each.version for each in changes if describe_change(each, ttl_s)] == shown


@pytest.mark.parametrize(
    ("is_terminal", "no_color", "message", "start", "end"),
    [
        (True, "", "route added", "\x1b[32m", "\x1b[0m"),
        (True, "", "BGP session down", "\x1b[31m", "\x1b[0m"),
        (True, "", "pod started", "", ""),
        (True, "1", "route added", "", ""),
        (False, "", "route added", "", ""),
    ],
)
def test_events_have_color_only_on_a_terminal(
    is_terminal, no_color, message, start, end, caplog, monkeypatch
):
    stream = io.StringIO()
    stream.isatty = lambda: is_terminal
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    monkeypatch.setattr(sys, "stderr", stream)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("NO_COLOR", no_color)
    set_up_log("a").info("%s: %s", message, "\x1b[2J")
    time, rest = stream.getvalue().split(" ", 1)
    assert (time[: -len("12:00:01.234")], rest) == (start, f"I a: {message}: \\x1b[2J{end}\n")


def pane_heights(nodes: int, lines: int) -> list[int]:
    """Return the heights of the panes in the layout for tmux, with their titles."""
    panes = re.findall(r"x(\d+),\d+,(\d+),\d+(?!\d*x)", layout(nodes, 80, lines) or "")
    return [int(rows) + (top != "0") for rows, top in panes]


@pytest.mark.parametrize("nodes", range(1, MAX_NODES + 1))
def test_every_pane_is_legible_from_24_lines_on(nodes):
    for lines in range(23, 100):  # tmux's status line takes one
        etcd, controlplane, *others = pane_heights(nodes, lines)
        assert sum(band_heights(nodes, lines)) == lines
        assert min(etcd, controlplane) >= SERVER_HEIGHT
        assert (len(others), min(others) >= LEGIBLE_HEIGHT) == (nodes + 1, True)
    assert layout(nodes, 80, 3) is None


@pytest.mark.parametrize(
    ("nodes", "heights"),
    [(2, [5, 5, 9, 9, 9]), (3, [4, 3, 7, 7, 7, 9]), (4, [3, 3, 6, 6, 5, 5, 9])],
)
def test_the_nodes_get_more_rows_than_etcd_and_the_control_plane(nodes, heights):
    assert pane_heights(nodes, 23) == heights
