"""Flags of the subcommands that run one component: each error is one line and exit code 2."""

from __future__ import annotations

import datetime
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.cli.main import main
from podwire.cluster.spec.plan import preferred_range
from podwire.cluster.state.authority import Authority
from podwire.cluster.state.loopback_ranges import claim_free_range
from podwire.emulator.base.tls.certificates import VALID_FOR
from tests.support.terminals import name_with_free_block

if TYPE_CHECKING:
    from collections.abc import Iterator


ELSEWHERE = ["--underlay", "127.9.9.9"]


@pytest.fixture
def short_home(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A home that does not exist yet, short enough for the sockets that would lie in it."""
    with tempfile.TemporaryDirectory(prefix="pw-") as directory:
        home = Path(directory) / "home"
        monkeypatch.setenv("PODWIRE_HOME", str(home))
        yield home


def complaint(capsys: pytest.CaptureFixture[str], argv: list[str]) -> str:
    """Return the one-line error for an invalid command line."""
    try:
        code = main(argv)
    except SystemExit as exit_:
        code = exit_.code
    shown = capsys.readouterr()
    assert code == 2
    assert shown.out == ""
    (line,) = shown.err.splitlines()
    return line


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (["etcd", "--listen-client-urls", "foo"], "'foo' is not http(s)://HOST:PORT"),
        (["etcd", "--listen-client-urls", "http://127.0.0.1:99999"], "is not http(s)://HOST:PORT"),
        (["etcd", "--listen-client-urls", "http://a:1,http://b:2"], "expected IP in URL"),
        (["etcd", "--advertise-client-urls", "bar"], "--advertise-client-urls: 'bar' is not"),
        (["etcd", "--bogus"], "unrecognized arguments: --bogus"),
        (["controlplane", "--etcd-endpoints", "foo"], "http(s)://HOST:PORT, got 'foo'"),
        (["controlplane", "--etcd-endpoints", "http://h:0"], "HOST:PORT, got 'http://h:0'"),
        (["controlplane", "--etcd-endpoints", ","], "--etcd-endpoints needs at least one URL"),
        (["controlplane", "--server", "1.2.3.4:99999"], "must have the form HOST or HOST:PORT"),
        (["controlplane", "--server", ""], "--server must have the form HOST or HOST:PORT, got ''"),
        (["controlplane", "--bind-address", "300.1.1.1"], "--bind-address: '300.1.1.1' is not an"),
        (["controlplane", "/nonexistent.yaml"], "/nonexistent.yaml: No such file"),
        (["controlplane", "--cluster", "BAD_NAME"], "'BAD_NAME' is not a valid cluster name"),
        (["node", "--name", "NODE"], "--name: 'NODE' is not a valid node name"),
        (["node", "--name", "x", "--ip", "10.0.0.1"], "--ip: 10.0.0.1 is not in nodeNetwork"),
        (["node", "--name", "x", "--ip", "ten"], "--ip: 'ten' is not an IPv4 address"),
        (["node", "--name", "x", "--ip", "172.17.4.201", *ELSEWHERE], "is node node-0's address"),
        (["node", "--name", "node-0", "--ip", "172.17.4.101"], "is the control plane's address"),
        (["node", "--name", "node-0", "--underlay", "host"], "--underlay: 'host' is not an IPv4"),
        (["node", "--underlay", "0.0.0.0"], "--underlay: other nodes cannot send to 0.0.0.0"),
        (["node", "--server", "224.0.0.0.1"], "--server: cannot reach 224.0.0.0.1"),
        (["node", "--network", "none"], "'none' is not a known network"),
        (["node", "--name", "node-0", "--wait", "soon"], "--wait: invalid float value: 'soon'"),
        (
            ["node", "--name", "node-0", "--wait", "nan"],
            "--wait must be a non-negative number of seconds, got nan",
        ),
        (["run", "--name", "a", "--label", "=x", "true"], "the form KEY=VALUE, got '=x'"),
        (["run", "--name", "a", "--label", "", "true"], "the form KEY=VALUE, got ''"),
        (["kubeconfig", "--server", "https://h:1"], "--server requires --raw"),
        (
            ["kubeconfig", "--raw", "--server", "h"],
            "--server must have the form https://HOST:PORT, got 'h'",
        ),
    ],
)
def test_a_wrong_flag_is_named_and_nothing_is_written(
    short_home: Path,
    capsys: pytest.CaptureFixture[str],
    argv: list[str],
    said: str,
) -> None:
    home = short_home
    if argv[0] == "kubeconfig":
        (home / "podwire").mkdir(parents=True)
    assert said in complaint(capsys, argv)
    assert argv[0] == "kubeconfig" or not home.exists()


def test_kubeconfig_is_printed_for_another_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    path = tmp_path / "podwire" / "kubeconfig"
    path.parent.mkdir()
    path.write_text(
        "clusters:\n- name: podwire\n  cluster:\n    server: https://10.10.64.101:6443\n"
    )
    assert main(["kubeconfig", "--raw", "--server", "https://127.0.0.1:6443"]) == 0
    printed = capsys.readouterr().out
    assert "server: https://127.0.0.1:6443\n" in printed
    assert "tls-server-name: kubernetes\n" in printed
    assert main(["kubeconfig", "--raw", "--server", "https://[::1]:6443"]) == 0
    assert "https://[::1]:6443" in capsys.readouterr().out
    assert main(["kubeconfig"]) == 0
    assert capsys.readouterr().out == f"{path}\n"
    assert "10.10.64.101" in path.read_text()


def test_a_certificate_is_reissued_when_it_lacks_a_name(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "pki", datetime.datetime.now(datetime.UTC))
    first = authority.issue("kubelet-a", "system:node", names=["127.9.9.9", "localhost"])
    before = first.cert.read_bytes()
    authority.issue("kubelet-a", "system:node", names=["127.9.9.9"])
    assert first.cert.read_bytes() == before
    authority.issue("kubelet-a", "system:node", names=["127.9.9.10"])
    assert first.cert.read_bytes() != before


def test_a_certificate_is_reissued_when_it_has_expired(tmp_path: Path) -> None:
    now = datetime.datetime.now(datetime.UTC)
    pair = Authority(tmp_path / "pki", now).issue("admin", "kubernetes-admin")
    before = pair.cert.read_bytes()
    later = Authority(tmp_path / "pki", now + VALID_FOR)
    assert later.issue("admin", "kubernetes-admin").cert.read_bytes() != before


def test_a_control_plane_that_cannot_write_names_the_directory(
    short_home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    name = name_with_free_block("full")
    (short_home / name / "pki" / "ca.crt").mkdir(parents=True)
    said = complaint(capsys, ["controlplane", "--cluster", name])
    assert said == f"podwire: {short_home}/{name}: cannot be written (Is a directory)"


def test_a_component_without_addresses_leaves_no_socket_directory(
    tmp_path: Path,
    short_home: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    short_home.mkdir()
    monkeypatch.setenv("TMPDIR", str(short_home))
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / ("d" * 100)))
    name = name_with_free_block("taken")
    block, claim = claim_free_range(name)
    with claim:
        assert block == preferred_range(name)
        said = complaint(capsys, ["node", "--name", "node-0", "--cluster", name])
    assert "choose another name with --cluster" in said
    assert list(short_home.iterdir()) == []
