"""The reasons to reject a request, with Redis' error messages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import text_of
from podwire.emulator.userland.redis.core.values import CommandError

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Command
    from podwire.emulator.userland.redis.core.client import Client
    from podwire.emulator.userland.redis.core.server import Server

_READ_ONLY: Final = "READONLY You can't write against a read only {}."
_STALE: Final = "MASTERDOWN Link with MASTER is down and {} is set to 'no'."
# A browser can be made to send commands in the body of a request: its first lines end it.
WEB_WORDS: Final = ("post", "host:")
WEB_CLIENT: Final = (
    "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands "
    "to Redis. This is likely due to an attacker attempting to use Cross Protocol Scripting to "
    "compromise your Redis instance. Connection from {} aborted."
)
_IN_CONTEXT: Final = (
    "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
    "allowed in this context"
)


def arity_fits(command: Command, words: Args) -> bool:
    """True if a request has as many words as the command takes."""
    return len(words) == command.arity if command.arity > 0 else len(words) >= -command.arity


def rejection_of(
    server: Server, client: Client, words: Args, command: Command | None, name: str
) -> str:
    """Why a command is not executed, "" if it is."""
    if command is None:
        return _unknown(server, words)
    if not arity_fits(command, words):
        return f"ERR wrong number of arguments for '{name}' command"
    if not client.authenticated and "a" not in command.flags:
        return "NOAUTH Authentication required."
    if client.subscriptions and client.protocol == 2 and "s" not in command.flags:
        return _IN_CONTEXT.format(name)
    if "w" in command.flags and server.link and server.config.flag("replica-read-only"):
        return _READ_ONLY.format(server.replica_word)
    if command.first and server.link and not server.link.up:
        option = "replica-serve-stale-data"
        if not server.config.flag(option):
            return _STALE.format(option)
    if "m" in command.flags:
        try:
            server.store.evict(server.config.get("maxmemory-policy"))
        except CommandError as error:
            return str(error)
    return ""


def _unknown(server: Server, words: Args) -> str:
    name = text_of(words[0])[:128]
    if server.version < (5,):
        return f"ERR unknown command '{name}'"
    quote = ("`", "`", ", ") if server.version < (7,) else ("'", "'", " ")
    shown = ""
    for word in words[1:]:
        if len(shown) >= 128:
            break
        shown += f"{quote[0]}{text_of(word)[: 128 - len(shown)]}{quote[1]}{quote[2]}"
    return f"ERR unknown command {quote[0]}{name}{quote[1]}, with args beginning with: {shown}"
