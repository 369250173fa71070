"""What the etcd3 client sees of a server, as JSON.

    python -m tests.support.etcd.etcd3_scenarios HOST:PORT STEP...

The steps ``import`` (of etcd3) and ``cluster`` (a virtual one) run first, in the given order.  This
is a separate process, because etcd3 needs protobuf's pure Python runtime.
"""

from __future__ import annotations

import importlib
import io
import json
import sys
from typing import Any

import podwire

TIMEOUT_S = 60
Seen = list[Any]


def keys_and_values(client: Any) -> Seen:
    for key in ("k/b", "k/a", "k/b"):
        client.put(key, key.upper())
    listed = client.get_prefix("k/", sort_order="descend")
    seen: Seen = [(meta.key, value, meta.version, meta.mod_revision) for value, meta in listed]
    return [*seen, client.delete("k/a"), client.get("k/a"), client.delete_prefix("k/").deleted]


def transactions(client: Any) -> Seen:
    seen: Seen = [client.put_if_not_exists("t", value) for value in "12"]
    seen += [client.replace("t", "1", value) for value in "34"]
    return [*seen, client.get("t")[0]]


def leases(client: Any) -> Seen:
    lease = client.lease(600)
    client.put("leased", "x", lease=lease)
    seen = [lease.granted_ttl, list(lease.keys), lease.refresh()[0].TTL]
    lease.revoke()
    return [*seen, lease.remaining_ttl, client.get("leased")]


def watches(client: Any) -> Seen:
    events, cancel = client.watch_prefix("w/", prev_kv=True)
    client.put("w/1", "x")
    client.delete("w/1")
    received = next(events), next(events)
    cancel()
    return [(type(each).__name__, each.key, each.value, each.prev_value) for each in received]


def locks(client: Any) -> Seen:
    with client.lock("lock", ttl=600) as lock:
        seen = [lock.is_acquired(), client.lock("lock").is_acquired()]
    return [*seen, lock.is_acquired()]


def maintenance(client: Any) -> Seen:
    client.compact(client.put("m", "").header.revision)
    client.defragment()
    snapshot = io.BytesIO()
    client.snapshot(snapshot)
    leaders = [each.id == client.status().leader.id for each in client.members]
    return [leaders, list(client.list_alarms()), snapshot.tell() > 0]


async def virtual_cluster() -> None:
    async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
        assert "flannel.1" in (await cluster.exec("node-0", "ip", "link")).stdout


STEPS = {
    "import": lambda: importlib.import_module("etcd3"),
    "cluster": lambda: podwire.run(virtual_cluster, time="virtual"),
}
SCENARIOS = (keys_and_values, transactions, leases, watches, locks, maintenance)


def main(endpoint: str, *steps: str) -> None:
    for step in steps:
        STEPS[step]()
    host, port = endpoint.split(":")
    client = sys.modules["etcd3"].client(host, port, timeout=TIMEOUT_S)
    print(json.dumps({each.__name__: each(client) for each in SCENARIOS}, default=repr))


if __name__ == "__main__":
    main(*sys.argv[1:])
