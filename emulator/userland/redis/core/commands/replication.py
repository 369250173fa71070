"""Commands between masters and replicas, and those that set up and monitor replication."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.redis.core.call import Blocked, Command, option_value, text_of
from podwire.emulator.userland.redis.core.client import Replica
from podwire.emulator.userland.redis.core.commands.connection import NO_REPLY
from podwire.emulator.userland.redis.core.names import replica_name
from podwire.emulator.userland.redis.core.resp import OK, Reply, Simple, encode_request
from podwire.emulator.userland.redis.core.values import CommandError, parse_int

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call
    from podwire.emulator.userland.redis.core.client import Client


def _replicaof(call: Call, args: Args) -> Reply:
    server = call.server
    host, port = text_of(args[0]), text_of(args[1])
    if (host.lower(), port.lower()) == ("no", "one"):
        if server.link:
            server.replicate_from("", 0)
            server.log(f"MASTER MODE enabled (user request from '{_who(call.client)}')")
        return OK
    number = parse_int(args[1], "ERR Invalid master port")
    if not 0 <= number <= 65535:
        raise CommandError("ERR Invalid master port")
    if server.link and (server.link.host, server.link.port) == (host, number):
        return Simple("OK Already connected to specified master")
    server.replicate_from(host, number)
    word = server.replica_word.upper()
    server.log(f"{word}OF {host}:{number} enabled (user request from '{_who(call.client)}')")
    return OK


def _who(client: Client) -> str:
    return f"id={client.id} addr={client.address} name={client.name}"


def _replica(client: Client) -> Replica:
    if client.replica is None:
        client.replica = Replica()
    return client.replica


def _replconf(call: Call, args: Args) -> Reply:
    client = call.client
    for at in range(0, len(args), 2):
        value = option_value(args, at)
        match text_of(args[at]).lower():
            case "listening-port":
                _replica(client).port = parse_int(value)
            case "capa":
                _replica(client).version_2 |= value.lower() == b"psync2"
            case "ip-address" | "rdb-only" | "rdb-filter-only" | "version":
                pass
            case "ack":
                if client.replica and value.isdigit():
                    client.replica.acked = int(value[:18])
                    client.replica.acked_ms = call.now_ms
                return NO_REPLY
            case "getack":
                return NO_REPLY
            case _:
                raise CommandError(f"ERR Unrecognized REPLCONF option: {text_of(args[at])}")
    return OK


def _check_link(call: Call) -> None:
    link = call.server.link
    if link and not link.up:
        raise CommandError("NOMASTERLINK Can't SYNC while not connected with my master")


def _psync(call: Call, args: Args) -> Reply:
    _check_link(call)
    server, client = call.server, call.client
    replica, word, stream = _replica(client), server.replica_word, server.stream
    name = replica_name(client)
    server.log(f"{word.title()} {name} asks for synchronization")
    wanted = text_of(args[0])
    missed = None
    if wanted != "?":
        missed = stream.since(wanted, parse_int(args[1]))
    if missed is not None:
        client.out += (
            f"+CONTINUE {stream.id}\r\n".encode() if replica.version_2 else b"+CONTINUE\r\n"
        )
        client.out += missed
        server.set_online(client)
        server.log(
            f"Partial resynchronization request from {name} accepted. Sending {len(missed)} bytes "
            f"of backlog starting from offset {text_of(args[1])}."
        )
        return NO_REPLY
    if wanted == "?":
        server.log(f"Full resync requested by {word} {name}")
    else:
        server.log(
            f"Partial resynchronization not accepted: {word} {name} requested an offset that is "
            "not in the backlog"
        )
    return _send_all(call, f"+FULLRESYNC {stream.id} {stream.offset}\r\n")


def _sync(call: Call, args: Args) -> Reply:
    _check_link(call)
    _replica(call.client)
    call.server.log(
        f"{call.server.replica_word.title()} {replica_name(call.client)} asks for synchronization"
    )
    return _send_all(call, "")


def _send_all(call: Call, head: str) -> Reply:
    server, client = call.server, call.client
    server.log("Starting BGSAVE for SYNC with target: disk")
    server.add_replica(client, head)
    server.log("Background saving terminated with success")
    server.log(f"Synchronization with {server.replica_word} {replica_name(client)} succeeded")
    return NO_REPLY


def _role(call: Call, args: Args) -> Reply:
    server = call.server
    if server.link:
        state = "connected" if server.link.up else "connect"
        offset = server.stream.offset if server.link.up else -1
        return [b"slave", server.link.host.encode(), server.link.port, state.encode(), offset]
    replicas: list[Reply] = []
    for client in server.replicas():
        host, _, port = replica_name(client).rpartition(":")
        host = unbracketed(host)
        replicas.append([host.encode(), port.encode(), b"%d" % _replica(client).acked])
    return [b"master", server.stream.offset, replicas]


def _wait(call: Call, args: Args) -> Reply:
    server = call.server
    if server.link:
        raise CommandError(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 "
            "if a replica is configured to be writable (which is not the default) writes to "
            "replicas are just local and are not propagated."
        )
    wanted = parse_int(args[0])
    timeout_ms = parse_int(args[1], "ERR timeout is not an integer or out of range")
    if timeout_ms < 0:
        raise CommandError("ERR timeout is negative")
    waiting = call.client.waiting
    # What was written after WAIT does not matter.
    offset = waiting.offset if waiting else server.stream.offset

    def acknowledged() -> int:
        return sum(_replica(each).acked >= offset for each in server.replicas())

    if acknowledged() >= wanted:
        return acknowledged()
    if not waiting and server.replicas():
        server.forward(encode_request([b"REPLCONF", b"GETACK", b"*"]))
    raise Blocked([], call.now_ms + timeout_ms if timeout_ms else None, acknowledged, offset)


COMMANDS: Final = {
    "replicaof": Command(_replicaof, 3, "n"),
    "slaveof": Command(_replicaof, 3, "n"),
    "replconf": Command(_replconf, -1, "n"),
    "psync": Command(_psync, -3, "n"),
    "sync": Command(_sync, 1, "n"),
    "role": Command(_role, 1),
    "wait": Command(_wait, 3),
}
