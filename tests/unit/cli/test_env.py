"""The variables of ``podwire env``: the addresses that need no proxy, and kubectl's cache."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire.cli.env import client_environment, without_proxy
from podwire.cluster.state.contents import (
    foreign_entry,
    own_entries,
    remove_contents,
    user_entries,
)

STATUS = {
    "name": "lab",
    "directory": "/home/it's me",
    "kubeconfig": "/home/it's me/kubeconfig",
    "etcd": {"endpoints": ["http://127.40.0.51:2379", "https://etcd.example:2379"], "user": "root"},
    "controlplane": {"server": "https://127.40.0.101:6443"},
    "nodes": [{"underlay": "127.40.1.1"}, {"underlay": "127.40.1.2"}, {"underlay": ""}],
}
OURS = "127.40.0.51,etcd.example,127.40.0.101,127.40.1.1,127.40.1.2"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "a,b"),
        ("corp.example,10.0.0.0/8", "corp.example,10.0.0.0/8,a,b"),
        ("corp.example, b", "corp.example, b,a"),
        ("corp.example b", "corp.example b,a"),
        ("corp.example,", "corp.example,a,b"),
        ("a,b", "a,b"),
        ("a,b,", "a,b,"),
        # "*" matches everything only as the sole entry.
        ("*", "*"),
    ],
)
def test_existing_no_proxy_entries_are_kept(before: str, after: str) -> None:
    assert without_proxy(before, ["a", "b", "a"]) == after
    assert without_proxy(after, ["a", "b"]) == after


@pytest.mark.parametrize(
    ("before", "small", "capital"),
    [
        ({}, OURS, OURS),
        ({"no_proxy": "x"}, f"x,{OURS}", f"x,{OURS}"),
        ({"NO_PROXY": "x"}, f"x,{OURS}", f"x,{OURS}"),
        ({"no_proxy": "", "NO_PROXY": "x"}, f"x,{OURS}", f"x,{OURS}"),
        ({"no_proxy": "x", "NO_PROXY": "y"}, f"x,{OURS}", f"y,{OURS}"),
    ],
)
def test_both_variables_have_the_clusters_addresses(
    before: dict[str, str], small: str, capital: str
) -> None:
    made = client_environment(STATUS, before)
    assert (made["no_proxy"], made["NO_PROXY"]) == (small, capital)
    assert made["ETCDCTL_USER"] == "root"
    again = client_environment(STATUS, {**before, **made})
    assert again == made


def test_an_endpoint_without_a_scheme_needs_no_proxy_either() -> None:
    status = {**STATUS, "etcd": {"endpoints": ["127.40.0.51:2379", "etcd.example:2379"]}}
    assert client_environment(status, {})["no_proxy"] == OURS


def test_each_cluster_has_a_kubectl_cache_unless_the_user_chose_one() -> None:
    for before in ({}, {"KUBECACHEDIR": "/other/kubectl-cache"}):
        assert client_environment(STATUS, before)["KUBECACHEDIR"] == "/home/it's me/kubectl-cache"
    assert "KUBECACHEDIR" not in client_environment(STATUS, {"KUBECACHEDIR": "/mine"})


def test_the_kubectl_cache_is_no_cluster_and_is_removed_with_one(tmp_path: Path) -> None:
    directory = tmp_path / "cluster"
    cache = Path(client_environment({**STATUS, "directory": str(directory)}, {})["KUBECACHEDIR"])
    cache.mkdir(parents=True)
    (cache / "servergroups.json").touch()
    assert not any(find(directory) for find in (own_entries, user_entries, foreign_entry))
    remove_contents(directory)
    assert not directory.exists()
