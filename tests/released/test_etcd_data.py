"""Data directories written by released versions of Podwire's etcd can still be read."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.released.checkout import THIS, Checkout, unpack
from tests.released.etcd_requests import READER, ROOT, put, put_v2
from tests.released.etcd_state import EtcdReader
from tests.released.write import etcd_state, serving

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

FOLDERS = sorted(Path(__file__).parent.glob("etcd-*"))
SECTIONS = (
    *("oldest revision", "newest revision", "keys", "keys at the oldest revision", "history"),
    *("leases", "access", "alarms", "v2"),
)


class Opened:
    """A stored directory served by this version; ``before`` is what its own version read in it."""

    def __init__(self, address: str, folder: Path) -> None:
        self.address = address
        self.root = EtcdReader(address, *ROOT)
        self.before: dict[str, Any] = json.loads((folder / "state.json").read_text())
        self.now = etcd_state(self.root)


@pytest.fixture(scope="module", params=FOLDERS, ids=lambda folder: folder.name)
def opened(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Opened]:
    room = tmp_path_factory.mktemp("released")
    unpack(request.param / "data.tar.xz", room / "data")
    with serving(Checkout(THIS, room), room / "data", "--enable-v2") as address:
        yield Opened(address, request.param)


@pytest.mark.parametrize("section", SECTIONS)
def test_the_stored_content_is_unchanged(opened: Opened, section: str) -> None:
    assert opened.now[section] == opened.before[section]


def test_every_stored_section_is_checked(opened: Opened) -> None:
    assert set(opened.before) == set(SECTIONS)


def test_users_have_their_passwords_and_rights(opened: Opened) -> None:
    reader = EtcdReader(opened.address, *READER)
    assert reader.call("kv/range", key="Ym90aC9h")["kvs"][0]["value"] == "YQ=="  # both/a: a
    with pytest.raises(AssertionError, match="permission denied"):
        reader.call("kv/range", key="bG9uZw==")  # long
    with pytest.raises(AssertionError, match="authentication failed"):
        EtcdReader(opened.address, READER[0], "a guess")


@pytest.mark.parametrize("folder", FOLDERS, ids=lambda folder: folder.name)
def test_revisions_and_history_continue_from_the_stored_data(folder: Path, tmp_path: Path) -> None:
    """New changes get the next revisions; after a restart, old and new ones are there."""
    data = tmp_path / "data"
    unpack(folder / "data.tar.xz", data)
    before = json.loads((folder / "state.json").read_text())
    checkout = Checkout(THIS, tmp_path)
    with serving(checkout, data, "--enable-v2") as address:
        root = EtcdReader(address, *ROOT)
        for alarm in root.alarms():
            root.call("maintenance/alarm", action="DEACTIVATE", **alarm)
        put(root, "new", "1")
        put_v2(address, "/new", "1")
    with serving(checkout, data, "--enable-v2") as address:
        now = etcd_state(EtcdReader(address, *ROOT))
    revision = before["newest revision"] + 1
    new = f"create_revision {revision}, mod_revision {revision}, version 1, '1'"
    assert now["keys"] == {**before["keys"], "new": new}
    assert now["history"] == [*before["history"], f"PUT new: {new}"]
    assert now["v2"]["events"][:-1] == before["v2"]["events"]
    assert json.loads(now["v2"]["events"][-1])["node"]["key"] == "/new"
