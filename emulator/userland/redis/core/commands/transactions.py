"""MULTI, EXEC and WATCH."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command
from podwire.emulator.userland.redis.core.resp import NULL_LIST, OK, Reply
from podwire.emulator.userland.redis.core.values import CommandError

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call


def _multi(call: Call, args: Args) -> Reply:
    if call.client.queue is not None:
        raise CommandError("ERR MULTI calls can not be nested")
    call.client.queue = []
    return OK


def _exec(call: Call, args: Args) -> Reply:
    client = call.client
    queue, failed, stale = client.queue, client.queue_failed, client.stale
    if queue is None:
        raise CommandError("ERR EXEC without MULTI")
    # A key that has expired counts as changed.
    stale = stale or any(
        call.store.is_expired(call.store.database(number), key, call.now_ms)
        for number, key in client.watched
    )
    client.end_transaction()
    if failed:
        raise CommandError("EXECABORT Transaction discarded because of previous errors.")
    if stale:
        return NULL_LIST
    # Commands that would block reply immediately while there is a queue.
    client.queue = []
    try:
        return [call.server.execute(client, words) for words in queue]
    finally:
        client.end_transaction()


def _discard(call: Call, args: Args) -> Reply:
    if call.client.queue is None:
        raise CommandError("ERR DISCARD without MULTI")
    call.client.end_transaction()
    return OK


def _watch(call: Call, args: Args) -> Reply:
    if call.client.queue is not None:
        raise CommandError("ERR WATCH inside MULTI is not allowed")
    for key in args:
        call.find(key)
        call.client.watched[call.client.db, key] = None
    return OK


def _unwatch(call: Call, args: Args) -> Reply:
    call.client.watched.clear()
    call.client.stale = False
    return OK


COMMANDS: Final = {
    "multi": Command(_multi, 1, "q"),
    "exec": Command(_exec, 1, "q"),
    "discard": Command(_discard, 1, "q"),
    "watch": Command(_watch, -2, "q", 1, -1),
    "unwatch": Command(_unwatch, 1),
}
