"""The check of ``--kubernetes DIR``, with scripts instead of the programs; no cluster starts."""

from __future__ import annotations

import signal
from typing import TYPE_CHECKING

import pytest

from podwire.cli.lifecycle import doctor, launcher
from podwire.cli.main import main
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.contents import PROCESSES
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import read_record, write_record
from podwire.emulator.host.server_programs import NAMES, find_server_programs

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

# The start of an ELF file for a machine that no kernel runs.
OTHER_ARCHITECTURE = b"\x7fELF\x02\x01\x01" + bytes(9) + b"\x02\x00\xfe\xff" + bytes(44)


def install(folder: Path, version: str = "1.34.3") -> Path:
    folder.mkdir(parents=True, exist_ok=True)
    for name in NAMES:
        (folder / name).write_text(f"#!/bin/sh\necho Kubernetes v{version}\n")
        (folder / name).chmod(0o755)
    return folder


@pytest.fixture
def podwire(tmp_path, monkeypatch, capsys):
    """Run a subcommand up to the point where it would start processes; return code and output."""

    opened = []

    def open_directory(name):
        opened.append(ClusterDirectory(name))
        return opened[-1]

    def run(*words):
        code = main([*map(str, words)])
        while opened:  # as the end of the process would
            opened.pop().leave()
        return code, "".join(capsys.readouterr())

    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    monkeypatch.delenv("PODWIRE_CLUSTER", raising=False)
    monkeypatch.setattr(launcher, "run_plan", lambda *_, **__: 0)
    monkeypatch.setattr(launcher, "ClusterDirectory", open_directory)
    monkeypatch.setattr(doctor, "clusters", tuple)
    monkeypatch.setattr(doctor, "real_programs", tuple)
    changed = (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    handlers = {each: signal.getsignal(each) for each in changed}
    yield run
    for number, handler in handlers.items():
        signal.signal(number, handler)


def store(tmp_path: Path, programs: Path | None, version: str = "") -> Path:
    directory = tmp_path / "home" / "lab"
    (directory / "etcd" / "wal").mkdir(parents=True)
    (directory / PROCESSES).touch()
    request = Request(name="lab", kubernetes=programs and str(programs))
    write_record(directory, Record(request, 40, version))
    return directory


@pytest.mark.parametrize("folder", [".", "bin", "server/bin"])
def test_a_conda_prefix_and_the_server_archive_are_accepted(folder, tmp_path):
    paths = [install(tmp_path / folder) / name for name in NAMES]
    programs = find_server_programs(tmp_path)
    assert (*programs, programs.minor) == (*paths, "1.34.3", 34)
    install(tmp_path / folder, "1.33.10")
    assert find_server_programs(tmp_path).version == "1.33.10"


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (None, "found no kube-scheduler in "),
        (0o644, "kube-scheduler is not executable"),
        (OTHER_ARCHITECTURE, "kube-scheduler is built for another architecture"),
        (b"#!/no/such/loader\n", "kube-scheduler needs an interpreter or a dynamic loader"),
        (b"#!/bin/sh\necho Kubernetes v1.33.4", "1.34.3, kube-scheduler 1.33.4); use the programs"),
        (b"#!/bin/sh\nprintf 'a\\033\\377'", "printed 'a\\x1b\ufffd', not a version"),
        (b"#!/bin/sh\necho no >&2; exit 1", "failed with exit code 1 and printed 'no'"),
        (b"#!/bin/sh\nkill -9 $$", "failed with signal 9;"),
    ],
    ids=range(8),
)
def test_a_bad_program_gets_one_message_before_anything_is_created(
    content, message, podwire, tmp_path
):
    scheduler = install(tmp_path / "k" / "bin") / "kube-scheduler"
    if content is None:
        scheduler.unlink()
    elif isinstance(content, int):
        scheduler.chmod(content)
    else:
        scheduler.write_bytes(content)
    code, output = podwire("up", "--kubernetes", tmp_path / "k")
    assert (code, output.count("\n")) == (2, 1)
    assert output.startswith(f"podwire: kubernetes: {tmp_path}/k: ")
    assert message in output
    assert not (tmp_path / "home").exists()
    code, output = podwire("doctor", "--kubernetes", tmp_path / "k")
    assert code == 1
    assert message in output


def test_a_path_without_programs_is_explained(podwire, tmp_path):
    (tmp_path / "server.tar.gz").touch()
    for path, message in (
        ("missing", "no such directory. Podwire downloads nothing"),
        ("server.tar.gz", "unpack an archive first"),
        (".", "in this directory, or in its bin or server/bin"),
    ):
        assert message in podwire("up", "--kubernetes", tmp_path / path)[1]


def test_an_untested_version_gets_one_warning_and_an_old_one_is_rejected(podwire, tmp_path):
    code, output = podwire("up", "--kubernetes", install(tmp_path / "old", "1.29.4"))
    assert (code, "is too old" in output) == (2, True)
    code, output = podwire("up", "--kubernetes", install(tmp_path / "new", "1.35.0"))
    assert (code, output.count("warning: Kubernetes 1.35.0 is untested")) == (0, 1)


def test_doctor_warns_about_the_untested_version_of_a_stored_cluster(podwire, tmp_path):
    store(tmp_path, install(tmp_path / "new", "1.35.0"), "1.35.0")
    code, output = podwire("doctor")
    assert (code, output.count("is untested")) == (0, 1)


def test_a_stored_cluster_keeps_the_built_in_control_plane(podwire, tmp_path):
    directory, programs = store(tmp_path, None), install(tmp_path / "k")
    for subcommand in ("up", "start"):
        code, output = podwire(subcommand, "--name=lab", "--kubernetes", programs)
        assert code == 2
        assert "the stored cluster 'lab' has the data of the built-in control plane" in output
    assert read_record(directory) == Record(Request(name="lab"), 40)
    assert podwire("up", "--name=lab", "--fresh", "--kubernetes", programs)[0] == 0


def test_a_stored_real_control_plane_can_move_and_upgrade_by_one_version(podwire, tmp_path):
    directory = store(tmp_path, install(tmp_path / "k", "1.31.4"), "1.31.4")
    stored = read_record(directory)
    for words, message in (
        (
            ("up", "--kubernetes="),
            "which the built-in control plane cannot open; resume it with 'podwire start",
        ),
        (("up", "--kubernetes", install(tmp_path / "30", "1.30.3")), "cannot be downgraded"),
        (("start", "--kubernetes", install(tmp_path / "33", "1.33.4")), "skip a minor version"),
    ):
        code, output = podwire(*words, "--name=lab")
        assert (code, message in output) == (2, True), output
        assert read_record(directory) == stored
    assert "cannot run separately" in podwire("controlplane", "--cluster=lab")[1]
    assert podwire("start", "--name=lab")[0] == 0
    assert podwire("up", "--name=lab")[0] == 0
    assert read_record(directory).request == stored.request

    moved = (tmp_path / "k").rename(tmp_path / "moved")
    for words in (("start", "--name=lab"), ("doctor",)):
        code, output = podwire(*words)
        assert code != 0
        assert "'podwire start --name lab --kubernetes DIR'" in output
    assert podwire("start", "--name=lab", "--kubernetes", install(moved, "1.32.3"))[0] == 0
    record = read_record(directory)
    assert (record.request.kubernetes, record.kubernetes_version) == (str(moved), "1.32.3")
    install(moved, "1.31.4")
    assert "but the cluster has the data of Kubernetes 1.32.3" in podwire("doctor")[1]


def test_other_subcommands_reject_the_field_and_run_nothing(podwire, tmp_path):
    (install(tmp_path / "k") / NAMES[0]).write_text(f"#!/bin/sh\n: > '{tmp_path}/ran'\n")
    file, manifest = tmp_path / "cluster.yaml", tmp_path / "pod.yaml"
    file.write_text(f"kubernetes: {tmp_path}/k")
    manifest.write_text(
        "{apiVersion: v1, kind: Pod, metadata: {name: a}, "
        "spec: {containers: [{name: a, image: a}]}}"
    )
    for words in (
        ("controlplane", file),
        ("node", "--name=node-0", file),
        ("reach", manifest, "--cluster-file", file),
    ):
        code, output = podwire(*words)
        assert (code, "kubernetes: not supported here" in output) == (2, True), output
    assert not (tmp_path / "ran").exists()
