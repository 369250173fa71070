"""podwire list."""

from __future__ import annotations

import json

import pytest

from podwire.cli.main import main
from podwire.cluster.state.contents import RECORD, ROSTER
from podwire.cluster.state.directory import ClusterDirectory


def listed(capsys):
    assert main(["list", "-o", "json"]) == 0
    return json.loads(capsys.readouterr().out)


def test_running_and_stopped_clusters_are_listed(store, monkeypatch, capsys):
    store("podwire")
    lab = store("lab", text="network: calico", nodes=12)
    monkeypatch.setenv("PODWIRE_CLUSTER", "lab")
    running = ClusterDirectory("podwire")
    running.lock()
    try:
        assert main(["list"]) == 0
    finally:
        running.remove()
    assert capsys.readouterr() == (
        "NAME      STATE     NODES   NETWORK   SELECTED\n"
        "lab       stopped   12      calico    *\n"
        "podwire   running   3       flannel\n",
        "",
    )
    fields = {"name": "lab", "state": "stopped", "nodes": 12, "network": "calico"}
    assert listed(capsys) == [{**fields, "selected": True, "directory": str(lab), "problem": None}]


@pytest.mark.usefixtures("store")
def test_a_missing_home_has_no_clusters_and_is_not_created(tmp_path, capsys):
    assert listed(capsys) == []
    assert main(["list"]) == 0
    assert capsys.readouterr() == ("", "there are no clusters; start one with 'podwire up'\n")
    assert not (tmp_path / "home").exists()


@pytest.mark.usefixtures("store")
def test_a_home_that_is_a_file_is_an_error(tmp_path, capsys):
    (tmp_path / "home").touch()
    assert main(["list"]) == 2
    assert "set PODWIRE_HOME elsewhere" in capsys.readouterr().err


def test_other_entries_are_not_clusters(store, capsys):
    home = store("lab").parent
    for path in ("project/logs/today", "notes", ".lab.logs/x", "gone/kubectl-cache/x", "A b/pki/x"):
        (home / path).parent.mkdir(parents=True, exist_ok=True)
        (home / path).touch()
    (home / "empty").mkdir()
    (home / "loop").symlink_to("loop")
    assert [each["name"] for each in listed(capsys)] == ["lab"]


@pytest.mark.parametrize(
    ("file", "content"),
    [
        (RECORD, b""),
        (RECORD, b"\xff"),
        (RECORD, b'{"format": 99, "block": 1}'),
        (RECORD, b'{"format": 1, "block": 1, "text": 5}'),
        (RECORD, b'{"format": 1, "block": 1, "network": "uninstalled"}'),
        (ROSTER, b"[]"),
    ],
)
def test_a_damaged_cluster_is_listed_with_a_warning(file, content, store, capsys):
    damaged = store("damaged")
    (damaged / file).write_bytes(content)
    store("lab")
    assert main(["list"]) == 0
    out, err = capsys.readouterr()
    assert [line.split() for line in out.splitlines()[1:]] == [
        ["damaged", "stopped", "-", "-"],
        ["lab", "stopped", "3", "flannel"],
    ]
    assert err.startswith(f"podwire: warning: {damaged}: ")
