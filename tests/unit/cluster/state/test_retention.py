"""Whether a stored cluster resumes, decided without processes or files."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.spec.request import (
    FORMAT,
    REAL_FORMAT,
    Record,
    Request,
    with_absolute_files,
)
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.retention import (
    MAX_NAME,
    End,
    RetentionPolicy,
    Start,
    Traces,
    decide_start,
    name_aside,
)
from podwire.cluster.state.stored import (
    move_aside,
    open_directory,
    read_record,
    save_to_disk,
    write_record,
)
from podwire.emulator.base.errors import UsageError
from podwire.etcd.core.access import EtcdAccess

if TYPE_CHECKING:
    from pathlib import Path

PLAIN = load_spec(None)


def test_an_unchanged_cluster_resumes() -> None:
    same = load_spec("# other words, same meaning\nnodes: 3\nnetwork: flannel", name="other")
    assert decide_start(same, PLAIN).fields == ()


@pytest.mark.parametrize(
    ("text", "differs"),
    [
        ("nodes: 2", ["nodes"]),
        ("nodes: [{name: node-0, labels: {a: b}}, node-1, node-2]", ["nodes"]),
        ("network: calico", ["network.type"]),
        ("network: {type: flannel, subnetLen: 25}", ["network.subnetLen"]),
        (
            "{serviceCIDR: 10.9.0.0/16, nodePortRange: 31000-32000, nodeNames: address}",
            ["nodeNames", "serviceCIDR"],
        ),
        ("controlTraffic: emulated", ["controlTraffic"]),
    ],
)
def test_another_cluster_is_named_by_its_fields(text: str, differs: list[str]) -> None:
    assert decide_start(load_spec(text), PLAIN).fields == tuple(differs)


def test_a_new_etcd_password_does_not_make_it_a_different_cluster() -> None:
    first, second = (
        load_spec(None, etcd_endpoints=("http://e:2379",), etcd_access=EtcdAccess("root", password))
        for password in ("old", "new")
    )
    assert decide_start(first, second).fields == ()


@pytest.mark.parametrize(
    ("traces", "differs"),
    [
        (Traces(), ()),
        (Traces(frozenset({"node-0", "node-1", "node-2"}), frozenset({"flannel"})), ()),
        (Traces(pod_ips=frozenset({"10.2.9.4"})), ()),
        (Traces(pod_ips=frozenset({"10.60.9.4"})), ("network.podCIDR",)),
        (Traces(frozenset({"node-0"}), frozenset({"calico"})), ("network.type",)),
    ],
)
def test_a_cluster_without_a_record_is_recognized_by_its_files(
    traces: Traces, differs: tuple[str, ...]
) -> None:
    assert decide_start(traces, PLAIN).fields == differs


def test_a_stored_cluster_gets_an_unused_name() -> None:
    assert name_aside("podwire", ["podwire"]) == "podwire-old"
    assert name_aside("podwire", ["podwire-old", "podwire-old2"]) == "podwire-old3"
    taken: list[str] = []
    for _ in range(20):
        taken.append(name_aside("a" * 34 + "-" + "b" * 5, taken))
        check_cluster_name(taken[-1])
    assert len(set(taken)) == 20
    assert max(map(len, taken)) <= MAX_NAME


@pytest.mark.parametrize("end", End)
@pytest.mark.parametrize("is_resumed", [True, False])
def test_only_down_removes_a_cluster_that_was_up(end: End, is_resumed: bool) -> None:
    assert RetentionPolicy(is_resumed).keeps(end, was_up=True) == (end is not End.DOWN)


@pytest.mark.parametrize("end", [end for end in End if end is not End.DOWN])
def test_of_all_unfinished_starts_only_a_new_cluster_that_failed_is_removed(end: End) -> None:
    assert RetentionPolicy(is_resumed=True).keeps(end, was_up=False)
    assert RetentionPolicy().keeps(end, was_up=False) == (end is not End.FAILURE)


def test_a_temporary_cluster_stays_only_after_stop_or_a_failure() -> None:
    policy = RetentionPolicy(is_disposable=True)
    assert [end for end in End if policy.keeps(end, was_up=True)] == [End.STOP, End.FAILURE]
    assert not any(policy.keeps(end, was_up=False) for end in End)


@pytest.mark.parametrize(
    "request_",
    [
        Request(),
        Request("nodes: 2 # ä", "c", 5, "calico", "10.9.0.0/16"),
        Request(etcd_endpoints=("http://a:1", "http://b:2"), etcd_access=EtcdAccess("u", "p")),
    ],
)
def test_a_record_is_read_as_it_was_written(request_: Request) -> None:
    text = Record(request_, 99).to_json()
    assert Record.parse(text, "c") == Record(request_._replace(name="c"), 99)


@pytest.mark.parametrize("text", ["", "{}", "[]", "null", '{"format": 1, "block": 9, "x": 1}'])
def test_a_damaged_record_is_ignored(text: str) -> None:
    assert Record.parse(text, "c") is None


def test_a_record_of_a_later_version_is_rejected() -> None:
    text = (
        Record(Request(), 99)
        .to_json()
        .replace(f'"format": {FORMAT}', f'"format": {REAL_FORMAT + 1}')
    )
    with pytest.raises(UsageError, match=r"^cluster 'c' was stored by a newer version of Podwire"):
        Record.parse(text, "c")


def test_files_of_credentials_are_found_from_everywhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    access = with_absolute_files(EtcdAccess(cacert="ca.pem", cert="/c", key="../k"))
    assert access == EtcdAccess(cacert=f"{tmp_path}/ca.pem", cert="/c", key=f"{tmp_path.parent}/k")


@pytest.fixture
def stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    """The locked directory of a cluster that has just stopped."""
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    directory = ClusterDirectory("c")
    directory.acquire(PLAIN.components())
    write_record(directory.path, Record(Request(), 99))
    return directory


def test_a_renamed_cluster_overwrites_no_other(stopped: ClusterDirectory, tmp_path: Path) -> None:
    (tmp_path / "c-old").mkdir()
    starting = ClusterDirectory("c-old2")
    starting.lock()
    assert move_aside(stopped) == "c-old3"
    stopped.remove()
    starting.remove()
    assert sorted(os.listdir(tmp_path)) == ["c-old", "c-old3"]
    assert read_record(tmp_path / "c-old3").loopback_range == 99


def test_conflicting_options_are_rejected_and_change_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    directory = ClusterDirectory("c")
    directory.acquire(PLAIN.components())
    database = directory.path / "etcd" / "wal"
    database.mkdir(parents=True)
    write_record(directory.path, Record(Request(), 99))
    assert open_directory(directory, PLAIN, fresh=False)[0] is Start.RESUMED
    assert database.exists()
    with pytest.raises(UsageError, match="'c' differs in nodes, and was not changed") as caught:
        open_directory(directory, load_spec("nodes: 2"), fresh=False)
    for remedy in ("'podwire start --name c'", "--fresh", "--name"):
        assert remedy in str(caught.value)
    assert database.exists()
    assert read_record(directory.path) == Record(Request(name="c"), 99)
    directory.remove()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("pool", "field"),
    [
        ("10.3.5.0/24", "serviceCIDR"),
        ("10.2.5.0/24", "network.podCIDR"),
        ("fd00:10:96::/120", "serviceCIDR"),
        ("fd00:10:244::/48", "network.podCIDR"),
    ],
)
def test_a_pool_that_overlaps_draws_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pool: str, field: str
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    request = Request(f"loadBalancerPool: '{pool}'", ip_family="dual")
    spec, message = request.spec(), f"loadBalancerPool: {pool} overlaps {field}"
    directory = ClusterDirectory("c")
    directory.acquire(spec.components())
    database = directory.path / "etcd" / "wal"
    database.mkdir(parents=True)
    write_record(directory.path, Record(request, 99))
    for fresh in (False, True):
        start, said = open_directory(directory, spec, fresh=fresh)
        assert (start is Start.RESUMED) != fresh
        assert f"Warning: {message}" in said
    directory.remove()


@pytest.mark.parametrize("folder", ["opt/local-path-provisioner/pvc-1", "srv/host-path"])
def test_volumes_of_a_cluster_that_cannot_be_continued_need_fresh(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, folder: str
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    directory = ClusterDirectory("c")
    directory.acquire(PLAIN.components())
    volume = directory.path / "nodes/node-0" / folder
    volume.mkdir(parents=True)
    with pytest.raises(UsageError, match="contains the volumes"):
        open_directory(directory, PLAIN, fresh=False)
    assert volume.exists()
    open_directory(directory, PLAIN, fresh=True)
    assert not volume.exists()
    directory.remove()


def test_keys_are_stored_before_the_machine_can_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "pki").mkdir()
    (tmp_path / "run").symlink_to("/nonexistent")
    needed = [tmp_path / "pki" / "ca.key", tmp_path / "cluster.json", tmp_path / "pki", tmp_path]
    for file in needed[:2]:
        file.touch()
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    save_to_disk(tmp_path)
    assert {path.stat().st_ino for path in needed} <= set(synced)


def test_the_defaults_that_listen_changes_are_not_listed_as_differences() -> None:
    first = Request()._replace(machine="a", listen="192.0.2.1:6444").spec()
    assert decide_start(first, Request().spec()).fields == ("--listen",)


@pytest.mark.parametrize(
    ("stored", "wanted", "differing"),
    [
        ("racks: 2", "{racks: 2, spines: 3, clients: 1, routers: [r], links: [[r, tor-0]]}", ()),
        ("{}", "racks: 2", ("racks",)),
        ("{nodes: 2, racks: 2}", "{nodes: 2, racks: 3}", ("racks",)),
        ("{}", "links: [[node-0, node-1, node-2]]", ("links",)),
        ("racks: 2", "{racks: 2, loadBalancerMode: l2}", ("loadBalancerMode",)),
        ("racks: 2", "{racks: 2, loadBalancerPool: 192.0.2.0/24}", ("loadBalancerPool",)),
    ],
)
def test_a_cluster_resumes_on_another_fabric_unless_its_objects_depend_on_it(
    stored: str, wanted: str, differing: tuple[str, ...]
) -> None:
    assert decide_start(load_spec(stored), load_spec(wanted)).fields == differing
