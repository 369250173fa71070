"""What a separately started component records, and what the status derives from it."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

import pytest

from podwire.cli.components.launch import in_terminal
from podwire.cli.components.recorder import Recorder
from podwire.cluster.client.component_probes import probe, probe_etcd
from podwire.cluster.state.start_records import RecordFiles, remove_unused_etcd_records
from podwire.cluster.state.switches import etcd_switch, short_address, switch_of

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def switch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    path = switch_of(tmp_path / "lab", "a")
    path.parent.mkdir(parents=True)
    return path


@pytest.mark.parametrize(
    "options",
    [
        "--user root:secret",
        "--us=root:secret",
        "--user root --password secret",
        "--pass=secret --user=root",
        "--user root",
    ],
)
def test_no_password_is_recorded(options: str) -> None:
    environ = {"PODWIRE_ETCD_PASSWORD": "secret", "PODWIRE_HOME": "/state"}
    launch = in_terminal(["podwire"], ["node", *options.split(), "--open"], "/", environ)
    assert launch.command == ["podwire", "node", "--user=root", "--open"]
    assert launch.variables == {"PODWIRE_HOME": "/state"}
    assert launch.password_variable == "PODWIRE_ETCD_PASSWORD"


def test_etcd_keeps_the_variables_that_are_its_flags() -> None:
    environ = {"ETCD_DATA_DIR": "data", "ETCD_ROOT_PASSWORD": "secret"}
    assert in_terminal(["podwire"], ["etcd"], "/", environ).variables == {"ETCD_DATA_DIR": "data"}


def test_a_command_that_reads_a_pipe_cannot_be_repeated() -> None:
    assert not in_terminal(["podwire"], ["node", "/dev/fd/63"], "/", {}).command


async def test_a_failed_start_keeps_the_command_that_worked(switch: Path) -> None:
    Recorder("a", ["node", "right.yaml"], RecordFiles(switch)).close("stopped")
    Recorder("a", ["node", "wrong.yaml"], RecordFiles(switch)).close("failed")
    entry, _ = await probe("a", switch, None, 1)
    assert entry["outage"]["command"].endswith(" node right.yaml")


async def test_a_busy_component_has_no_outage_and_keeps_its_record(switch: Path) -> None:
    recorder = Recorder("a", ["node"], RecordFiles(switch))
    with socket.socket(socket.AF_UNIX) as silent, short_address(switch) as address:
        silent.bind(address)
        silent.listen()
        RecordFiles(switch).remove(switch)
        entry, record = await probe("a", switch, None, 0.01)
    recorder.close("stopped")
    assert record is not None
    assert not entry["responding"]
    assert "outage" not in entry


async def test_another_etcd_replaces_the_record_of_a_stopped_one(switch: Path) -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        host, port = server.getsockname()
        endpoints = [f"http://{host}:{port}"]
        assert not (await probe_etcd(endpoints, 1)).entry["outage"]["command"]
        files = RecordFiles(etcd_switch(host, port))
        Recorder("etcd", ["etcd"], files).close("stopped")
        assert (await probe_etcd(endpoints, 1)).entry["outage"]["command"].endswith(" etcd")
        server.listen()
        assert (await probe_etcd(endpoints, 1)).entry == {}
        assert files.read() is None


def test_a_stopped_etcd_keeps_its_record_only_for_a_cluster(switch: Path) -> None:
    used, unused = (RecordFiles(etcd_switch("db", port)) for port in (1, 2))
    for files in (used, unused):
        Recorder("etcd", ["etcd"], files).close("stopped")
    node = Recorder("a", ["node"], RecordFiles(switch))
    node.remember({"ready": True, "underlay": "", "etcd_endpoints": ["http://db:1"]})
    node.close("stopped")
    remove_unused_etcd_records()
    assert used.read() is not None
    assert unused.read() is None
