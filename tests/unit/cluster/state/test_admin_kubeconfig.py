"""A start renews the cluster's kubeconfig and keeps the user's changes to it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest
import yaml

from podwire.cluster.state.admin_kubeconfig import update_kubeconfig
from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path


def kubeconfig(tmp_path: Path, cluster: str, token: str) -> bytes:
    (tmp_path / "ca").write_text("ca")
    text = render_kubeconfig(cluster=cluster, server="https://a", ca=tmp_path / "ca", token=token)
    return text.encode()


def test_a_link_is_written_through(tmp_path: Path) -> None:
    old, new = kubeconfig(tmp_path, "c", "old"), kubeconfig(tmp_path, "c", "new")
    (tmp_path / "real").write_bytes(old)
    (tmp_path / "link").symlink_to("real")
    update_kubeconfig(tmp_path / "link", new, old)
    assert (tmp_path / "link").is_symlink()
    assert (tmp_path / "real").read_bytes() == new


@pytest.mark.parametrize("name", ["c", "c-old"])
def test_the_users_entries_and_namespace_stay(tmp_path: Path, name: str) -> None:
    old, new = kubeconfig(tmp_path, "c", "old"), kubeconfig(tmp_path, name, "new")
    jane = {"name": "jane", "user": {"token": "hers"}}
    document = yaml.safe_load(old)
    document["users"].append(jane)
    document["contexts"][0]["context"]["namespace"] = "shop"
    path = tmp_path / "kubeconfig"
    path.write_text(yaml.safe_dump(document))
    update_kubeconfig(path, new, old)
    expected = yaml.safe_load(new)
    expected["users"].append(jane)
    expected["contexts"][0]["context"]["namespace"] = "shop"
    assert yaml.safe_load(path.read_text()) == expected


@pytest.mark.parametrize("text", ["users: [", "my notes", "users: [3]"])
def test_another_kind_of_file_is_not_overwritten(tmp_path: Path, text: str) -> None:
    path = tmp_path / "kubeconfig"
    path.write_text(text)
    with pytest.raises(UsageError, match="is not a valid kubeconfig"):
        update_kubeconfig(path, kubeconfig(tmp_path, "c", "new"), b"")
    assert path.read_text() == text
