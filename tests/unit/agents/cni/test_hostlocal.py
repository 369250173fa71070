"""host-local's files, which the real plugin can continue to use."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.agents.cni.errors import CniError
from podwire.agents.cni.hostlocal import HostLocal
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from pathlib import Path

SOME = {"ranges": [[{"subnet": "10.1.0.0/24", "rangeStart": "10.1.0.9", "rangeEnd": "10.1.0.11"}]]}


def test_the_last_address_is_known_also_after_a_longer_one(tmp_path: Path) -> None:
    pods = HostLocal(tmp_path, "net")
    last = tmp_path / "net" / "last_reserved_ip.0"
    given = []
    for number in range(4):
        (lease,) = pods.add(SOME, f"pod{number}", "eth0")
        given.append(format_ip(lease.ip))
        assert last.read_text() == given[-1]
        assert (tmp_path / "net" / given[-1]).read_bytes() == f"pod{number}\r\neth0".encode()
        pods.delete(f"pod{number}", "eth0")
    assert given == ["10.1.0.9", "10.1.0.10", "10.1.0.11", "10.1.0.9"]
    assert sorted(path.name for path in (tmp_path / "net").iterdir()) == [last.name, "lock"]


def test_reassigning_an_old_address_does_not_move_the_allocation_cursor(tmp_path: Path) -> None:
    """Otherwise new pods get just-released addresses, which others still remember."""
    pods = HostLocal(tmp_path, "net")
    first, second = (pods.add(SOME, name, "eth0")[0].ip for name in ("first", "second"))
    for name in ("first", "second"):
        pods.delete(name, "eth0")
    assert pods.add(SOME, "first again", "eth0", preferred=[first])[0].ip == first
    assert pods.add(SOME, "new", "eth0")[0].ip == second + 1


def test_external_reservations_and_releases_are_respected(tmp_path: Path) -> None:
    pods, folder = HostLocal(tmp_path, "net"), tmp_path / "net"
    assert format_ip(pods.add(SOME, "ours", "eth0")[0].ip) == "10.1.0.9"
    (folder / "10.1.0.10").write_bytes(b"theirs\r\neth0")
    with pytest.raises(CniError, match=r"10\.1\.0\.10 has been allocated to theirs"):
        pods.add(SOME, "theirs", "eth0")
    assert format_ip(pods.add(SOME, "more", "eth0")[0].ip) == "10.1.0.11"
    (folder / "10.1.0.9").unlink()
    assert format_ip(pods.add(SOME, "ours", "eth0")[0].ip) == "10.1.0.9"
    (folder / "10.1.0.11").write_bytes(b"other\r\neth0")
    assert pods.delete("more", "eth0") == ()
    assert pods.containers() == ("other", "ours", "theirs")


def test_a_pod_gets_an_address_of_each_range_set_or_none(tmp_path: Path) -> None:
    both = {"ranges": [*SOME["ranges"], [{"subnet": "fd00:1::/126"}]]}
    pods, folder = HostLocal(tmp_path, "net"), tmp_path / "net"
    given = [[format_ip(each.ip) for each in pods.add(both, name, "eth0")] for name in "ab"]
    assert given == [["10.1.0.9", "fd00:1::2"], ["10.1.0.10", "fd00:1::3"]]
    assert (folder / "last_reserved_ip.1").read_text() == "fd00:1::3"
    with pytest.raises(CniError, match="failed to allocate for range 1: no IP addresses"):
        pods.add(both, "c", "eth0")
    assert pods.containers() == ("a", "b")
    assert [*map(format_ip, pods.delete("a", "eth0"))] == given[0]
