"""Bad input: one clear line, exit code 2, and no leftover processes or files."""

from __future__ import annotations

import os
import socket
import subprocess
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.plan import (
    API_PORT,
    CLAIM_PORT,
    ETCD_PORT,
    KUBELET_PORT,
    preferred_range,
)
from podwire.emulator.net.link import VXLAN_PORT
from tests.support.harness import Podwire, processes_of, wait_for
from tests.support.terminals import name_with_free_block

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

NOBODY = 65534


@pytest.fixture
def nothing(home: Path) -> Iterator[Podwire]:
    """A name with no cluster; whatever the test does, nothing may be left of it."""
    podwire = Podwire(home, name_with_free_block("b"))
    yield podwire
    assert processes_of(podwire.name) == []
    assert [entry for entry in os.listdir(home) if podwire.name in entry] == []


def refused(podwire: Podwire, *argv: str) -> str:
    """Return the error message of a command that ``podwire`` rejects."""
    done = podwire.podwire(*argv, check=False)
    assert (done.code, done.out) == (2, ""), done
    assert done.err.startswith("podwire: ")
    assert done.err.count("\n") == 1
    return done.err.removeprefix("podwire: ").rstrip("\n")


@pytest.mark.parametrize(
    ("argv", "line"),
    [
        (
            ["--network", "cilium"],
            "network: 'cilium' is not a known network (flannel, calico, gossip, weave)",
        ),
        (["--pod-cidr", "10.2.0.0/30"], "network.podCIDR: 10.2.0.0/30 is too small; "),
        (["--nodes", "0"], "nodes: a cluster needs at least 1 node"),
        (
            ["--pod-cidr", "10.2.0.0/24", "--nodes", "300"],
            "network.podCIDR: 10.2.0.0/24 has 3 subnets of /26, too few for 300 nodes; ",
        ),
        (["--etcd-endpoints", "nonsense"], "--etcd-endpoints: 'nonsense' is not an endpoint "),
        (["/nosuch.yaml"], "/nosuch.yaml: No such file or directory"),
        (["/"], "/: Is a directory"),
    ],
)
def test_invalid_cluster_options_are_rejected(nothing: Podwire, argv: list[str], line: str) -> None:
    assert refused(nothing, "up", "--detach", *argv).startswith(line)


@pytest.mark.parametrize(
    ("content", "line"),
    [
        (b"nods: 3", "nods: unknown field (known: "),
        (b"nodes: {a", "cluster file is not YAML: line "),
        (b"\x00\xff\xfe" * 100, "not a text file"),
        (b"name: a\x07", "cluster file is not YAML: line 1, column 8: unacceptable character"),
        (b"nodes: [etcd]", "nodes[0].name: 'etcd' is the name of another process"),
    ],
)
def test_an_invalid_cluster_file_is_rejected(
    nothing: Podwire, tmp_path: Path, content: bytes, line: str
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_bytes(content)
    assert refused(nothing, "up", "--detach", str(file)).startswith(f"{file}: {line}")


@pytest.mark.parametrize(
    ("kind", "last_bytes", "port", "role"),
    [
        (socket.SOCK_STREAM, "0.51", ETCD_PORT, "etcd"),
        (socket.SOCK_STREAM, "0.101", API_PORT, "controlplane"),
        (socket.SOCK_DGRAM, "1.1", VXLAN_PORT, "node-0"),
        (socket.SOCK_STREAM, "1.1", KUBELET_PORT, "node-0"),
    ],
)
def test_a_port_in_use_is_reported(
    nothing: Podwire, kind: socket.SocketKind, last_bytes: str, port: int, role: str
) -> None:
    host = f"127.{preferred_range(nothing.name)}.{last_bytes}"
    with socket.socket(type=kind) as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind((host, port))
        if kind is socket.SOCK_STREAM:
            taken.listen()
        line = refused(nothing, "up", "--detach", "--nodes", "1")
    assert line.startswith(f"{role}: ")
    assert host in line
    assert str(port) in line
    assert "ddress already in use" in line


def test_a_loopback_range_claimed_by_a_cluster_in_another_home_is_avoided(nothing: Podwire) -> None:
    block = preferred_range(nothing.name)
    with socket.socket(type=socket.SOCK_DGRAM) as claim:
        claim.bind((f"127.{block}.0.1", CLAIM_PORT))
        nothing.podwire("up", "--detach", "--nodes", "1")
        assert not nothing.status()["controlplane"]["underlay"].startswith(f"127.{block}.")
        nothing.podwire("down")


def test_an_unreachable_etcd_is_reported_before_anything_starts(nothing: Podwire) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        line = refused(nothing, "up", "--detach", "--etcd-endpoints", url)
    assert line.startswith(f"etcd at {url} cannot be used: ")
    assert "ConnectionRefusedError" in line


def test_a_home_that_cannot_be_written(nothing: Podwire, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    nothing.env["PODWIRE_HOME"] = str(tmp_path / "file" / "home")
    assert refused(nothing, "up").endswith("set PODWIRE_HOME elsewhere")
    assert nothing.podwire("down").out == f"cluster '{nothing.name}' is not running\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become somebody else")
def test_a_home_owned_by_another_user_gives_a_one_line_error(nothing: Podwire, home: Path) -> None:
    script = (
        "import glob, os, sys, podwire.cli.lifecycle.up, podwire.cli.lifecycle.down;"
        "from podwire.cli.main import main;"
        f"os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY}); sys.exit(main())"
    )
    home.chmod(0o700)
    for verb in ("up", "down"):
        argv = ["python", "-c", script, verb, "--name", nothing.name]
        done = nothing.run(argv, check=False)
        assert (done.code, done.out) == (2, ""), done
        assert "Permission denied" in done.err
        assert done.err.count("\n") == 1


@pytest.mark.thorough("etcd-way1", "node-0-way0", "etcd-*")
@pytest.mark.parametrize("way", [["--detach"], []])
@pytest.mark.parametrize("after", ["etcd", "node-0"])
def test_an_aborted_start_leaves_no_processes(nothing: Podwire, way: list[str], after: str) -> None:
    argv = ["python", "-m", "podwire.cli.main", "up", "--name", nothing.name, *way]
    with subprocess.Popen(argv, env=nothing.env, stdout=subprocess.DEVNULL) as up:
        log = nothing.home / nothing.name / "logs" / f"{after}.log"
        wait_for(f"{after} is being started", log.exists, every_s=0.001)
        up.terminate()
        assert up.wait(timeout=60) in (0, 143)
    wait_for("nothing is left", lambda: not processes_of(nothing.name))
    nothing.podwire("down")


def test_a_cluster_can_be_taken_down_early_in_startup(nothing: Podwire) -> None:
    argv = ["python", "-m", "podwire.cli.main", "up", "-d", "--name", nothing.name]
    with subprocess.Popen(argv, env=nothing.env, stderr=subprocess.PIPE, text=True) as up:
        wait_for("it has begun", (nothing.home / f".{nothing.name}.lock").exists, every_s=0.001)
        assert nothing.podwire("down").out == f"cluster {nothing.name!r} is down\n"
        assert up.stderr is not None
        said = f"podwire: cluster {nothing.name!r} failed to start: it was shut down\n"
        # On a busy host, the cluster may have started before the request to stop arrived.
        assert (up.stderr.read(), up.wait(20)) in ((said, 1), ("", 0))
