"""Requests to an etcd that make it store something of every kind."""

from __future__ import annotations

import base64
import http.client
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

if TYPE_CHECKING:
    from tests.released.etcd_state import EtcdReader

ROOT = ("root", "root's own")
READER = ("reader", "let me in")
HIDDEN = "/_hidden"
# Keys of the v2 API also expire while the data is stored here; leases restart with the server.
LEASE_S = 1_000_000
V2_TTL_S = 3_000_000_000
VERSIONS = 40


def _base64(text: str) -> str:
    return base64.b64encode(text.encode("latin-1")).decode()


def put(etcd: EtcdReader, key: str, value: str, **more: Any) -> None:
    """Write a key of the v3 API."""
    etcd.call("kv/put", key=_base64(key), value=_base64(value), **more)


def delete(etcd: EtcdReader, key: str) -> None:
    etcd.call("kv/deleterange", key=_base64(key))


def put_v2(address: str, key: str, value: str | None, **more: Any) -> None:
    """Write (None: delete) a key of the v2 API."""
    form = {**more} if value is None else {"value": value, **more}
    connection = http.client.HTTPConnection(address, timeout=60)
    method = "DELETE" if value is None else "PUT"
    connection.request(method, f"/v2/keys{key}?{urlencode(form)}")
    answer = connection.getresponse()
    assert answer.status in (200, 201), answer.read()
    connection.close()


def fill_snapshot(etcd: EtcdReader, address: str) -> None:
    """Write everything that a snapshot can hold; then enable auth and raise an alarm."""
    for number in range(VERSIONS):
        put(etcd, "counter", str(number))
    put(etcd, "bytes \x00\xff", "\x00\x01\xfe")
    put(etcd, "empty", "")
    put(etcd, "long", "long " * 200)
    put(etcd, "gone", "soon")
    delete(etcd, "gone")
    for lease in (101, 102):
        etcd.call("lease/grant", TTL=str(LEASE_S), ID=str(lease))
        put(etcd, f"leased/{lease}", "x", lease=str(lease))
    etcd.call("kv/compaction", revision="20")
    both = [("request_put", {"key": _base64(f"both/{n}"), "value": _base64(n)}) for n in "ab"]
    etcd.call("kv/txn", success=[{name: request} for name, request in both])

    put_v2(address, "/message", "hello")
    put_v2(address, "/message", "hello again", prevValue="hello")
    put_v2(address, "/tree/leaf", "green", ttl=V2_TTL_S)
    put_v2(address, "/tree/dead", "brown")
    put_v2(address, "/tree/dead", None)
    put_v2(address, f"{HIDDEN}/key", "unseen")
    put_v2(address, "/last", "1")

    for name, password in (ROOT, READER):
        etcd.call("auth/user/add", name=name, password=password)
    etcd.call("auth/user/add", name="certified", options={"no_password": True})
    for role in ("root", "readers"):
        etcd.call("auth/role/add", name=role)
    granted = {"permType": "READ", "key": _base64("both/"), "range_end": _base64("both0")}
    etcd.call("auth/role/grant", name="readers", perm=granted)
    etcd.call("auth/user/grant", user=ROOT[0], role="root")
    etcd.call("auth/user/grant", user=READER[0], role="readers")
    # While the alarm is active, only auth can be changed.
    member = etcd.call("maintenance/status")["header"]["member_id"]
    etcd.call("maintenance/alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE")
    etcd.call("auth/enable")


def trigger_snapshot(etcd: EtcdReader) -> None:
    """Make an etcd with ``--snapshot-count=1`` write a snapshot; ``etcd`` has root's rights."""
    for role in ("guests", "writers"):
        etcd.call("auth/role/add", name=role)


def fill_log(etcd: EtcdReader, address: str) -> None:
    """Write everything that a log can hold; ``etcd`` has root's rights."""
    (alarm,) = etcd.alarms()
    etcd.call("maintenance/alarm", action="DEACTIVATE", **alarm)
    put(etcd, "counter", "after the snapshot")
    put(etcd, "both/c", "c")
    delete(etcd, "empty")
    etcd.call("lease/grant", TTL=str(LEASE_S), ID="103")
    put(etcd, "leased/103", "x", lease="103")
    etcd.call("lease/revoke", ID="102")
    etcd.call("kv/compaction", revision="30")

    put_v2(address, "/tree/late", "yellow")
    put_v2(address, "/message", None)
    put_v2(address, "/last", "2")

    etcd.call("auth/role/delete", role="guests")
    granted = {"permType": "READWRITE", "key": _base64("counter")}
    etcd.call("auth/role/grant", name="writers", perm=granted)
    etcd.call("auth/user/grant", user=READER[0], role="writers")

    etcd.call("maintenance/alarm", action="ACTIVATE", **alarm)
