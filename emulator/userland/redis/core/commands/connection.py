"""Commands about the connection itself."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.core.call import Command, option_value, text_of
from podwire.emulator.userland.redis.core.resp import OK, Failure, Pairs, Reply, Simple, Verbatim
from podwire.emulator.userland.redis.core.values import SYNTAX, CommandError, parse_int

if TYPE_CHECKING:
    from podwire.emulator.userland.redis.core.call import Args, Call
    from podwire.emulator.userland.redis.core.client import Client

# The command has answered by itself, or will do it later.
NO_REPLY: Final = Simple("")
_WRONG_PASSWORD: Final = "WRONGPASS invalid username-password pair or user is disabled."
_WRONG_ID: Final = "ERR client-id should be greater than 0"
_NO_PASSWORD: Final = (
    "ERR AUTH <password> called without any password configured for the default user. Are you "
    "sure your configuration is correct?"
)


def _ping(call: Call, args: Args) -> Reply:
    if len(args) > 1:
        raise CommandError("ERR wrong number of arguments for 'ping' command")
    if call.client.subscriptions and call.client.protocol == 2:
        return [b"pong", args[0] if args else b""]
    return args[0] if args else Simple("PONG")


def _select(call: Call, args: Args) -> Reply:
    number = parse_int(args[0])
    call.store.database(number)
    call.client.db = number
    return OK


def _authenticate(call: Call, user: bytes, password: bytes) -> None:
    wanted = call.server.config.get("requirepass").encode("utf-8", "surrogateescape")
    if user != b"default" or (wanted and password != wanted):
        old = call.server.version < (6,)
        raise CommandError("ERR invalid password" if old else _WRONG_PASSWORD)
    call.client.authenticated = True


def _auth(call: Call, args: Args) -> Reply:
    if len(args) > 2:
        raise CommandError(SYNTAX)
    if len(args) == 1 and not call.server.config.get("requirepass"):
        old = call.server.version < (6,)
        raise CommandError("ERR Client sent AUTH, but no password is set" if old else _NO_PASSWORD)
    _authenticate(call, args[0] if len(args) == 2 else b"default", args[-1])
    return OK


def _hello(call: Call, args: Args) -> Reply:
    client, protocol, at = call.client, call.client.protocol, 1
    if args:
        protocol = parse_int(args[0], "ERR Protocol version is not an integer or out of range")
        if protocol not in (2, 3):
            raise CommandError("NOPROTO unsupported protocol version")
    while at < len(args):
        option = args[at].upper()
        if option == b"AUTH" and at + 2 < len(args):
            _authenticate(call, args[at + 1], args[at + 2])
            at += 3
        elif option == b"SETNAME" and at + 1 < len(args):
            _set_name(client, args[at + 1])
            at += 2
        else:
            raise CommandError(f"ERR Syntax error in HELLO option '{text_of(args[at])}'")
    if not client.authenticated:
        raise CommandError(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the "
            "HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and "
            "select the RESP protocol version at the same time"
        )
    client.protocol = protocol
    return Pairs([
        b"server", b"redis",
        b"version", call.server.version_text.encode(),
        b"proto", protocol,
        b"id", client.id,
        b"mode", b"standalone",
        b"role", b"replica" if call.server.link else b"master",
        b"modules", [],
    ])  # fmt: skip


def _quit(call: Call, args: Args) -> Reply:
    call.server.answer(call.client, OK)
    call.server.close(call.client)
    return NO_REPLY


def _reset(call: Call, args: Args) -> Reply:
    call.client.reset()
    call.client.authenticated = not call.server.config.get("requirepass")
    return Simple("RESET")


def _monitor(call: Call, args: Args) -> Reply:
    call.client.monitors = True
    return OK


def describe(call: Call, client: Client) -> str:
    """A line of CLIENT LIST."""
    flags = (
        "S" if client.replica else "O" if client.monitors else "P" if client.subscriptions else ""
    )
    flags += "x" if client.queue is not None else ""
    flags += "b" if client.waiting else ""
    pending = client.parser.pending
    queued = -1 if client.queue is None else len(client.queue)
    return (
        f"id={client.id} addr={client.address} laddr={client.local} fd={client.id + 7} "
        f"name={client.name} age={(call.now_ms - client.created_ms) // 1000} "
        f"idle={(call.now_ms - client.last_ms) // 1000} flags={flags or 'N'} db={client.db} "
        f"sub={len(client.channels)} psub={len(client.patterns)} ssub=0 multi={queued} "
        f"qbuf={pending} qbuf-free=0 argv-mem=0 multi-mem={client.queued_bytes} rbs=1024 rbp=0 "
        f"obl={len(client.out)} oll=0 omem=0 tot-mem={pending + len(client.out)} events=r "
        f"cmd={client.last_command or 'NULL'} user=default redir=-1 resp={client.protocol}\n"
    )


def _set_name(client: Client, name: bytes) -> None:
    if any(not 33 <= byte <= 126 for byte in name):
        raise CommandError(
            "ERR Client names cannot contain spaces, newlines or special characters."
        )
    client.name = name.decode()


def _kind(client: Client) -> bytes:
    if client.replica:
        return b"replica"
    return b"pubsub" if client.subscriptions else b"normal"


def _client_list(call: Call, args: Args) -> Reply:
    clients = list(call.server.clients.values())
    if args and args[0].upper() == b"TYPE" and len(args) == 2:
        kind = args[1].lower().replace(b"slave", b"replica")
        if kind not in (b"normal", b"master", b"replica", b"pubsub"):
            raise CommandError(f"ERR Unknown client type '{text_of(args[1])}'")
        clients = [each for each in clients if _kind(each) == kind]
    elif args and args[0].upper() == b"ID" and len(args) > 1:
        numbers = [parse_int(each, "ERR Invalid client ID") for each in args[1:]]
        clients = [each for each in clients if each.id in numbers]
    elif args:
        raise CommandError(SYNTAX)
    return Verbatim("".join(describe(call, each) for each in clients).encode())


def _client_kill(call: Call, args: Args) -> Reply:
    server = call.server
    if len(args) == 1:
        found = [each for each in server.clients.values() if each.address.encode() == args[0]]
        if not found:
            raise CommandError("ERR No such client")
        server.close(found[0])
        return OK
    clients, skip_me = list(server.clients.values()), True
    for at in range(0, len(args), 2):
        value = option_value(args, at)
        match args[at].upper():
            case b"ID":
                number = parse_int(value, _WRONG_ID)
                if number <= 0:
                    raise CommandError(_WRONG_ID)
                clients = [each for each in clients if each.id == number]
            case b"ADDR":
                clients = [each for each in clients if each.address.encode() == value]
            case b"LADDR":
                clients = [each for each in clients if each.local.encode() == value]
            case b"TYPE":
                kind = value.lower().replace(b"slave", b"replica")
                clients = [each for each in clients if _kind(each) == kind]
            case b"SKIPME":
                skip_me = value.lower() == b"yes"
            case _:
                raise CommandError(SYNTAX)
    clients = [each for each in clients if each is not call.client or not skip_me]
    for each in clients:
        server.close(each)
    return len(clients)


def _client(call: Call, args: Args) -> Reply:
    client, verb, rest = call.client, text_of(args[0]).lower(), args[1:]
    match verb, len(rest):
        case "id", 0:
            return client.id
        case "getname", 0:
            return client.name.encode() or None
        case "setname", 1:
            _set_name(client, rest[0])
            return OK
        case "setinfo", 2:
            return OK
        case "info", 0:
            return Verbatim(describe(call, client).encode())
        case "list", _:
            return _client_list(call, rest)
        case "kill", count if count:
            return _client_kill(call, rest)
        case "reply", 1:
            return _client_reply(client, rest[0])
        case "no-evict" | "no-touch", 1:
            return OK
        case "unblock", 1 | 2:
            return _unblock(call, rest)
        case "getname" | "setname" | "id" | "info" | "kill" | "reply" | "unblock", _:
            raise CommandError(f"ERR wrong number of arguments for 'client|{verb}' command")
        case _:
            raise CommandError(f"ERR unknown subcommand '{text_of(args[0])}'. Try CLIENT HELP.")


def _client_reply(client: Client, how: bytes) -> Reply:
    states = {b"ON": "", b"OFF": "off", b"SKIP": "skip"}
    if how.upper() not in states:
        raise CommandError(SYNTAX)
    client.silent = states[how.upper()]
    return OK


def _unblock(call: Call, args: Args) -> Reply:
    other = call.server.clients.get(parse_int(args[0]))
    how = args[1].upper() if len(args) == 2 else b"TIMEOUT"
    if how not in (b"TIMEOUT", b"ERROR"):
        raise CommandError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    if other is None or other.waiting is None:
        return 0
    reply = other.waiting.otherwise()
    if how == b"ERROR":
        reply = Failure("UNBLOCKED client unblocked via CLIENT UNBLOCK")
    other.waiting = None
    call.server.answer(other, reply)
    return 1


COMMANDS: Final = {
    "ping": Command(_ping, -1, "s"),
    "echo": Command(lambda call, args: args[0], 2),
    "select": Command(_select, 2),
    "auth": Command(_auth, -2, "a"),
    "hello": Command(_hello, -1, "a"),
    "quit": Command(_quit, -1, "saq"),
    "reset": Command(_reset, 1, "saq"),
    "monitor": Command(_monitor, 1, "n"),
    "client": Command(_client, -2),
}
