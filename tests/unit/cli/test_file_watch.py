"""Which changes of a running component's files are edits, and the command that applies them."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

import pytest

from podwire.cli.components import controlplane
from podwire.cli.components.cluster_options import given_settings
from podwire.cli.components.file_watch import NetworkSource, WatchedFile, files_of
from podwire.cluster.client.edits import describe_edit
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.restart_decision import ClusterRecord, values_of
from podwire.cluster.spec.shared_settings import DEFAULT_SETTINGS
from podwire.cluster.spec.stored_settings import settings_of_objects
from podwire.cluster.state.contents import ADDRESSES
from podwire.cluster.state.settings_file import copy_record
from podwire.cluster.state.start_records import Container, StartRecord, Terminal
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import Edit

TEXT = "network: {type: flannel}\n"


def watched(path: Path, *options: str) -> WatchedFile:
    path.write_text(TEXT)
    parser = argparse.ArgumentParser()
    controlplane.add_arguments(parser)
    args = parser.parse_args([str(path), *options])
    directory = path.with_name("podwire")
    (directory / ADDRESSES).mkdir(parents=True)
    copy_record(directory, ClusterRecord("id", "", values_of(settings_of_objects(load_spec(TEXT)))))
    [file] = files_of(args, given_settings(args)[1].adopting(DEFAULT_SETTINGS), directory)
    return file


def reports(file: WatchedFile) -> list[Edit | None]:
    return [file.edit for _ in range(4) if file.poll()]


def test_an_edit_and_its_reversal_are_each_reported_once(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    file = watched(path)
    path.write_text("# a comment\nnetwork:\n  type: flannel\n")
    assert reports(file) == []
    path.write_text("network: {type: calico}")
    assert reports(file) == [{"kind": "cluster file", "file": str(path), "error": "", "note": ""}]
    path.write_text(TEXT)
    assert reports(file) == [None]


def test_a_file_that_is_missing_only_while_it_is_saved_is_not_reported(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    file = watched(path)
    path.unlink()
    assert not file.poll()
    path.write_text(TEXT)
    assert reports(file) == []


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (None, "No such file"),
        ("network: {", "not YAML"),
        ("network: {type: callico}", "'callico' is not a known network"),
        (TEXT + "name: other", "cannot be renamed"),
        (TEXT + "ipFamily: ipv6", "start a new cluster"),
        (TEXT + "serviceCIDR: 10.9.0.0/16", "the Services keep their addresses"),
        (TEXT + "racks: 2", "not emulated for separately started nodes"),
    ],
)
def test_an_unusable_file_has_its_error(tmp_path: Path, text: str | None, error: str) -> None:
    path = tmp_path / "cluster.yaml"
    file = watched(path)
    path.unlink()
    if text is not None:
        path.write_text(text)
    [edit] = reports(file)
    assert edit is not None
    assert error in describe_edit(edit, [])
    assert "To apply" not in describe_edit(edit, [])


def test_an_option_that_overrides_the_edit_is_named(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    file = watched(path, "--network=gossip")
    path.write_text("network: {type: calico}")
    [edit] = reports(file)
    assert edit is not None
    assert "(--network overrides its network.type)" in describe_edit(edit, [])


def test_an_option_that_overrides_edited_endpoints_is_named(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    file = watched(path, "--etcd-endpoints=http://etcd.invalid:1")
    path.write_text(TEXT + "etcd: {endpoints: ['http://other.invalid:2']}")
    [edit] = reports(file)
    assert edit is not None
    assert "(--etcd-endpoints overrides its etcd.endpoints)" in describe_edit(edit, [])


def test_a_network_file_is_compared_without_running_it(tmp_path: Path) -> None:
    path = tmp_path / "protocol.py"
    path.write_text("x = 1\n")
    file = NetworkSource(str(path))
    errors = []
    for source in ("# a comment\nx = (1)\n", "raise SystemExit\n", "\nx = (\n"):
        path.write_text(source)
        errors.append([edit and edit["error"] for edit in reports(file)])
    assert errors == [[], [""], ["line 2: '(' was never closed"]]


def test_a_network_file_must_load_before_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "protocol.py"
    path.write_text("x = 1\n")
    file = NetworkSource(str(path))
    path.write_text("x = unknown\n")
    with pytest.raises(UsageError, match="NameError"):
        file.check_restart()


@pytest.mark.parametrize(
    ("launch", "remedy"),
    [
        (Terminal([], "/", {}), "run: kill -USR1 7 8"),
        (
            Container("docker", "", project="a b", service="x"),
            "run: docker compose -p 'a b' restart",
        ),
        (Container("podman", "ab", project="p", service="x"), "run: podman restart ab ab"),
        (Container("docker", "ab", "db"), "run: docker restart db db"),
        (Container("docker", ""), "restart the control plane and the nodes"),
    ],
)
def test_one_command_restarts_all_readers(launch: Terminal | Container, remedy: str) -> None:
    edit: Edit = {"kind": "cluster file", "file": "/c.yaml", "error": "", "note": ""}
    assert describe_edit(edit, [StartRecord(launch, 7), StartRecord(launch, 8)]) == (
        f"The cluster file /c.yaml has changed. To apply the change, {remedy}"
    )
