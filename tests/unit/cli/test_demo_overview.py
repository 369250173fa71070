"""The overview fails if the evidence for a step is missing.  CI's ``make demo`` runs all steps."""

from __future__ import annotations

import os
import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from podwire.agents import networks
from podwire.cli.lifecycle import demo_overview
from podwire.cli.lifecycle.demo import Demo, DemoError
from podwire.cli.main import main
from podwire.emulator.host.sockets import socket_tables
from podwire.emulator.net.wire.messages import ProtocolMessage


@pytest.fixture
def demo(tmp_path) -> Demo:
    return Demo("mine", networks.find("flannel"), tmp_path, keep=False)


@pytest.mark.parametrize("option", ["--network=flannel", "--racks", "--keep", "--tmux"])
def test_the_options_of_other_demos_are_rejected(option, capsys) -> None:
    assert main(["demo", "--overview", option]) == 2
    assert "--overview runs its own three clusters" in capsys.readouterr().err


def test_a_wait_that_times_out_fails_its_step(monkeypatch, capsys) -> None:
    monkeypatch.setattr(Demo, "podwire", Mock())
    monkeypatch.setattr(
        demo_overview.Cluster, "__aenter__", AsyncMock(side_effect=TimeoutError("late"))
    )
    assert main(["demo", "--overview", "--name", "mine"]) == 1
    assert capsys.readouterr().err == "\n✗ step 1: late\n"


def test_a_socket_is_listed_only_for_the_process_that_has_it(demo) -> None:
    process = {"name": "node-0", "ip": "172.17.4.201", "pid": os.getpid()}
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        port = server.getsockname()[1]
        assert demo_overview._process_row(demo, process, "udp", port)[-1] == f"udp 127.0.0.1:{port}"
        with pytest.raises(DemoError, match="node-0 does not listen"):
            demo_overview._process_row(demo, process | {"pid": os.getppid()}, "udp", port)


def test_a_socket_is_listed_although_one_read_of_the_table_misses_it(demo, monkeypatch) -> None:
    process = {"name": "node-0", "ip": "172.17.4.201", "pid": os.getpid()}
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        port = server.getsockname()[1]
        rows = socket_tables.sockets_of(os.getpid(), "udp")
        monkeypatch.setattr(socket_tables, "read_tables", Mock(side_effect=[[], rows, []]))
        assert demo_overview._process_row(demo, process, "udp", port)[-1] == f"udp 127.0.0.1:{port}"


@pytest.mark.parametrize(
    ("sender", "field"), [("10.0.0.2", "announced"), ("10.0.0.1", "withdrawn")]
)
def test_only_the_owners_announcement_of_a_block_counts(sender, field, demo) -> None:
    update = ProtocolMessage("BGP", "UPDATE", {field: ("192.168.0.0/26",)})
    packets = [SimpleNamespace(src=sender, messages=(update,))]
    with pytest.raises(DemoError, match="no captured UPDATE announces"):
        demo_overview._show_announcement(demo, packets, "10.0.0.1", "192.168.0.0/26")
