"""The reply to INFO; fields that this server cannot determine are omitted."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.redis.core.names import human_size, replica_name

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.redis.core.server import Server

    Fields = dict[str, object]


def _server(server: Server) -> Fields:
    up_s = (server.now_ms - server.started_ms) // 1000
    return {
        "redis_version": server.version_text,
        "redis_git_sha1": "00000000",
        "redis_git_dirty": 0,
        "redis_build_id": 0,
        "redis_mode": "standalone",
        "os": "Linux x86_64",
        "arch_bits": 64,
        "multiplexing_api": "epoll",
        "process_id": 1,
        "run_id": server.run_id,
        "tcp_port": server.port,
        "server_time_usec": server.now_ms * 1000,
        "uptime_in_seconds": up_s,
        "uptime_in_days": up_s // 86400,
        "hz": 10,
        "configured_hz": 10,
        "executable": "/data/redis-server",
        "config_file": server.config.file,
    }


def _clients(server: Server) -> Fields:
    clients = [each for each in server.clients.values() if each.replica is None]
    return {
        "connected_clients": len(clients),
        "cluster_connections": 0,
        "maxclients": server.config.number("maxclients"),
        "blocked_clients": sum(each.waiting is not None for each in clients),
        "tracking_clients": 0,
    }


def _memory(server: Server) -> Fields:
    memory = server.store.memory
    used = memory.count(iter(server.store))
    limit = server.config.number("maxmemory")
    return {
        "used_memory": used,
        "used_memory_human": human_size(used),
        "used_memory_peak": memory.peak,
        "used_memory_peak_human": human_size(memory.peak),
        "used_memory_dataset": used,
        "maxmemory": limit,
        "maxmemory_human": human_size(limit),
        "maxmemory_policy": server.config.get("maxmemory-policy"),
        "mem_replication_backlog": server.stream.length,
    }


def _persistence(server: Server) -> Fields:
    return {
        "loading": 0,
        "async_loading": 0,
        "rdb_changes_since_last_save": server.changes,
        "rdb_bgsave_in_progress": 0,
        "rdb_last_save_time": server.saved_ms // 1000,
        "rdb_last_bgsave_status": "ok",
        "aof_enabled": int(server.config.flag("appendonly")),
        "aof_rewrite_in_progress": 0,
    }


def _stats(server: Server) -> Fields:
    clients = server.clients.values()
    return {
        "total_connections_received": server.connections,
        "total_commands_processed": server.commands,
        "expired_keys": server.store.expired_keys,
        "keyspace_hits": server.hits,
        "keyspace_misses": server.misses,
        "pubsub_channels": len({name for each in clients for name in each.channels}),
        "pubsub_patterns": len({name for each in clients for name in each.patterns}),
    }


def _replication(server: Server) -> Fields:
    stream, link, replicas = server.stream, server.link, server.replicas()
    fields: Fields = {"role": "slave" if link else "master"}
    if link:
        idle = (server.now_ms - link.last_ms) // 1000
        fields |= {
            "master_host": link.host,
            "master_port": link.port,
            "master_link_status": "up" if link.up else "down",
            "master_last_io_seconds_ago": idle if link.up else -1,
            "master_sync_in_progress": int(link.stage.value == "file"),
            "slave_read_repl_offset": stream.offset,
            "slave_repl_offset": stream.offset,
        }
        if not link.up:
            down_s = (server.now_ms - link.down_since_ms) // 1000
            fields["master_link_down_since_seconds"] = down_s
        fields |= {
            "slave_priority": server.config.number("replica-priority"),
            "slave_read_only": int(server.config.flag("replica-read-only")),
            "replica_announced": 1,
        }
    fields["connected_slaves"] = len(replicas)
    for index, client in enumerate(replicas):
        host, _, port = replica_name(client).rpartition(":")
        host = unbracketed(host)
        replica = client.replica
        assert replica is not None
        lag = (server.now_ms - replica.acked_ms) // 1000
        fields[f"slave{index}"] = (
            f"ip={host},port={port},state=online,offset={replica.acked},lag={lag}"
        )
    return fields | {
        "master_failover_state": "no-failover",
        "master_replid": stream.id,
        "master_replid2": stream.old_id,
        "master_repl_offset": stream.offset,
        "second_repl_offset": stream.old_offset,
        "repl_backlog_active": int(stream.active),
        "repl_backlog_size": stream.limit,
        "repl_backlog_first_byte_offset": (
            stream.offset - stream.length + 1 if stream.active else 0
        ),
        "repl_backlog_histlen": stream.length,
    }


def _keyspace(server: Server) -> Fields:
    fields: Fields = {}
    for db in server.store:
        if db.values:
            left = [time - server.now_ms for time in db.expires.values()]
            average = sum(left) // len(left) if left else 0
            keys = f"keys={len(db.values)},expires={len(left)},avg_ttl={max(0, average)}"
            fields[f"db{db.number}"] = keys
    return fields


_SECTIONS: Final[dict[str, Callable[[Server], Fields]]] = {
    "Server": _server,
    "Clients": _clients,
    "Memory": _memory,
    "Persistence": _persistence,
    "Stats": _stats,
    "Replication": _replication,
    "Modules": lambda server: {},
    "Cluster": lambda server: {"cluster_enabled": 0},
    "Keyspace": _keyspace,
}


def info_text(server: Server, wanted: list[str]) -> str:
    """The sections that are asked for, all by default."""
    names = {each.lower() for each in wanted} or {"default"}
    everything = not names.isdisjoint(("default", "all", "everything"))
    return "\r\n".join(
        f"# {title}\r\n" + "".join(f"{name}:{value}\r\n" for name, value in section(server).items())
        for title, section in _SECTIONS.items()
        if everything or title.lower() in names
    )
