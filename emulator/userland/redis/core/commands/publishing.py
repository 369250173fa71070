"""SUBSCRIBE and PUBLISH."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, text_of
from podwire.emulator.userland.redis.core.commands.connection import NO_REPLY
from podwire.emulator.userland.redis.core.patterns import compile_pattern
from podwire.emulator.userland.redis.core.resp import Push, Reply, Simple
from podwire.emulator.userland.redis.core.values import CommandError

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call

# Channels and patterns of one client.
MAX_SUBSCRIPTIONS: Final = 10_000


def _add(*, patterns: bool) -> Command:
    word = b"psubscribe" if patterns else b"subscribe"

    def run(call: Call, args: Args) -> Reply:
        client = call.client
        for name in args:
            if client.subscriptions >= MAX_SUBSCRIPTIONS:
                raise CommandError(f"ERR more than {MAX_SUBSCRIPTIONS} subscriptions")
            if patterns:
                client.patterns[name] = compile_pattern(name)
            else:
                client.channels[name] = None
            call.server.answer(client, Push([word, name, client.subscriptions]))
        return NO_REPLY

    return Command(run, -2, "sn")


def _remove(*, patterns: bool) -> Command:
    word = b"punsubscribe" if patterns else b"unsubscribe"

    def run(call: Call, args: Args) -> Reply:
        client = call.client
        names = args or list(client.patterns if patterns else client.channels)
        for name in names:
            if patterns:
                client.patterns.pop(name, None)
            else:
                client.channels.pop(name, None)
            call.server.answer(client, Push([word, name, client.subscriptions]))
        if not names:
            call.server.answer(client, Push([word, None, client.subscriptions]))
        return NO_REPLY

    return Command(run, -1, "sn")


def _publish(call: Call, args: Args) -> Reply:
    channel, message = args
    receivers = 0
    for client in list(call.server.clients.values()):
        if channel in client.channels:
            call.server.answer(client, Push([b"message", channel, message]))
            receivers += 1
        for pattern, expression in client.patterns.items():
            if expression.fullmatch(channel):
                call.server.answer(client, Push([b"pmessage", pattern, channel, message]))
                receivers += 1
    call.server.feed_message([b"PUBLISH", channel, message])
    return receivers


_HELP: Final = (
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    Return the currently active channels matching a <pattern> (default: '*').",
    "NUMPAT",
    "    Return number of subscriptions to patterns.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers for the specified channels, excluding",
    "    pattern subscriptions(default: no channels).",
    "HELP",
    "    Prints this help.",
)


def _pubsub(call: Call, args: Args) -> Reply:
    clients = call.server.clients.values()
    match text_of(args[0]).lower():
        case "channels" if len(args) <= 2:
            matches = compile_pattern(args[1] if len(args) == 2 else b"*").fullmatch
            channels = dict.fromkeys(name for client in clients for name in client.channels)
            return [name for name in channels if matches(name)]
        case "numsub":
            counts = [(name, sum(name in each.channels for each in clients)) for name in args[1:]]
            return [each for pair in counts for each in pair]
        case "numpat" if len(args) == 1:
            return len({pattern for client in clients for pattern in client.patterns})
        case "help":
            return [Simple(line) for line in _HELP]
        case _:
            raise CommandError(f"ERR unknown subcommand '{text_of(args[0])}'. Try PUBSUB HELP.")


COMMANDS: Final = {
    "subscribe": _add(patterns=False),
    "psubscribe": _add(patterns=True),
    "unsubscribe": _remove(patterns=False),
    "punsubscribe": _remove(patterns=True),
    "publish": Command(_publish, 3),
    "pubsub": Command(_pubsub, -2),
}
