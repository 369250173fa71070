"""redis-cli: commands as arguments, on standard input, or at a prompt."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PeerError
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.redis.core.cli_format import bare, csv, json, shown
from podwire.emulator.userland.redis.core.resp import (
    Failure,
    Push,
    Reply,
    ReplyParser,
    encode_request,
    split_words,
)
from podwire.emulator.userland.shell.context import (
    END_OF_INPUT,
    READ_BYTES,
    Buffer,
    Command,
    Pipe,
    os_error_text,
    whole_number,
)
from podwire.emulator.userland.shell.input import input_lines

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext

USAGE: Final = """\
Usage: redis-cli [OPTIONS] [cmd [arg [arg ...]]]
  -h <hostname>      Server hostname (default: 127.0.0.1).
  -p <port>          Server port (default: 6379).
  -a <password>      Password to use when connecting to the server.
  --user <username>  Used to send ACL style 'AUTH username pass'. Needs -a.
  -r <repeat>        Execute specified command N times.
  -i <interval>      When -r is used, waits <interval> seconds per command.
  -n <db>            Database number.
  -2, -3             Start session in RESP2 or RESP3 protocol mode.
  -x                 Read last argument from STDIN.
  -d <delimiter>     Delimiter between response bulks for raw formatting
                     (default: \\n).
  -c                 Enable cluster mode (follow -ASK and -MOVED redirections).
  -e                 Return exit error code when command execution fails.
  --raw              Use raw formatting for replies (default when STDOUT is
                     not a tty).
  --no-raw           Force formatted output even when STDOUT is not a tty.
  --csv              Output in CSV format.
  --json             Output in JSON format (default RESP3, use -2 if you want to use with RESP2).
  --scan             List all keys using the SCAN command.
  --pattern <pat>    Keys pattern when using --scan (default: *).
  --version          Output version and exit.
  --help             Output this help and exit.
"""
_HELP: Final = """\
redis-cli {version}
To get help about Redis commands type:
      "help <command>" for help on <command>
      "quit" to exit
"""
_VALUES: Final = {
    "-h": "host", "-p": "port", "-a": "password", "--pass": "password", "--user": "user",
    "-d": "delimiter", "-r": "repeat", "-i": "interval", "-n": "db", "--pattern": "pattern",
}  # fmt: skip
_FLAGS: Final = frozenset(
    (
        "-2",
        "-3",
        "-c",
        "-x",
        "-e",
        "--raw",
        "--no-raw",
        "--csv",
        "--json",
        "--scan",
        "--no-auth-warning",
        "--version",
        "-v",
    )
)
_URL: Final = re.compile(r"redis://(?:([^:@]*):([^@]*)@)?([^:/]+)(?::(\d+))?(?:/(\d+))?")
# Commands after which the server sends messages until the client leaves.
_ENDLESS: Final = ("subscribe", "psubscribe", "monitor")


def _is_text(words: list[bytes]) -> bool:
    """True if the answer is text for people, which is always printed as it is."""
    name, *rest = (word.lower() for word in words)
    return name in (b"info", b"lolwut") or (
        name == b"client" and rest[:1] in ([b"list"], [b"info"])
    )


@dataclass(slots=True)
class _Options:
    host: str = "127.0.0.1"
    port: str = "6379"
    password: str = ""
    user: str = ""
    repeat: str = "1"
    interval: str = "0"
    db: str = "0"
    pattern: str = "*"
    delimiter: str = "\n"
    flags: set[str] = field(default_factory=set)
    words: list[str] = field(default_factory=list)


class _UsageError(Exception):
    """An option that does not exist or lacks its value."""


def _parse(argv: list[str]) -> _Options:
    options = _Options()
    words = argv[1:]
    while words and words[0].startswith("-"):
        word = words.pop(0)
        if word in _FLAGS:
            options.flags.add(word)
        elif word in _VALUES and words:
            setattr(options, _VALUES[word], words.pop(0))
        elif word == "-u" and words and words[0].startswith("rediss:"):
            raise _UsageError("TLS (rediss://) is not emulated")
        elif word == "-u" and words and (match := _URL.fullmatch(words[0])):
            user, password, host, port, db = match.groups()
            options.host, options.port, options.db = host, port or "6379", db or "0"
            options.user, options.password = user or "", password or ""
            words.pop(0)
        else:
            raise _UsageError(f"Unrecognized option or bad number of args for: '{word}'")
    options.words = words
    return options


class _Session:
    """A connection, made when the first command needs it."""

    def __init__(self, ctx: ShellContext, options: _Options) -> None:
        self._ctx = ctx
        self._options = options
        self._parser = ReplyParser()
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._db = options.db
        self._queueing = False
        self._protocol_3 = "-3" in options.flags or (
            "--json" in options.flags and "-2" not in options.flags
        )
        interactive = ctx.tty or ctx.send_prompt is not None
        captured = isinstance(ctx.stdout, Pipe | Buffer)
        self._formatted = "--no-raw" in options.flags or (
            interactive and not captured and "--raw" not in options.flags
        )

    @property
    def prompt(self) -> str:
        """``127.0.0.1:6379[1](TX)> ``."""
        if self._streams is None:
            return "not connected> "
        db = f"[{self._db}]" if self._db != "0" else ""
        place = join_host_port(self._options.host, self._options.port)
        return f"{place}{db}{'(TX)' if self._queueing else ''}> "

    async def connect(self) -> bool:
        """Connect; False, with a message, if that fails."""
        options = self._options
        place = f"{options.host}:{options.port}"
        try:
            self._streams = await self._ctx.network.open_connection(
                options.host, whole_number(options.port) or 0
            )
        except OSError as error:
            self._ctx.err(f"Could not connect to Redis at {place}: {os_error_text(error)}\n")
            return False
        self._parser = ReplyParser()
        password = options.password or self._ctx.env.get("REDISCLI_AUTH", "")
        if password:
            user = [options.user] if options.user else []
            await self._prepare("AUTH", "AUTH", *user, password)
        if options.db != "0":
            await self._prepare(f"SELECT {options.db}", "SELECT", options.db)
        if self._protocol_3:
            await self._prepare("HELLO 3", "HELLO", "3")
        return True

    async def _prepare(self, name: str, *words: str) -> None:
        reply = await self.request([word.encode() for word in words])
        if isinstance(reply, Failure):
            self._ctx.err(f"{name} failed: {reply}\n")

    def close(self) -> None:
        """Disconnect."""
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None

    async def request(self, words: list[bytes]) -> Reply:
        """Send a command and wait for its reply; raises ConnectionError, PeerError."""
        assert self._streams is not None
        self._streams[1].write(encode_request(words))
        return await self.receive()

    async def receive(self) -> Reply:
        """The next reply or message."""
        assert self._streams is not None
        while (found := self._parser.next()) is None:
            data = await self._streams[0].read(READ_BYTES)
            if not data:
                raise ConnectionResetError("Server closed the connection")
            self._parser.feed(data)
        return found[0]

    async def run(self, words: list[bytes]) -> bool:
        """Run a command and print the reply; False if it failed."""
        name = words[0].decode("utf-8", "replace").lower()
        for again in (False, True):
            if self._streams is None and not await self.connect():
                return False
            try:
                reply = await self.request(words)
                break
            except (ConnectionError, PeerError) as error:
                self.close()
                if again or isinstance(error, PeerError):
                    self._ctx.err(f"Error: {error}\n")
                    return False
        failed = isinstance(reply, Failure)
        if not failed:
            self._note(name, words)
        if name in _ENDLESS and not failed:
            await self._listen(reply)
        if isinstance(reply, bytes) and _is_text(words):
            self._ctx.stdout.write(reply)
        else:
            self.print(reply)
        await self._ctx.stdout.drain()
        return not failed

    def _note(self, name: str, words: list[bytes]) -> None:
        """Keep what the prompt shows."""
        if name == "select" and len(words) == 2 and not self._queueing:
            self._db = words[1].decode("utf-8", "replace")
        elif name == "multi":
            self._queueing = True
        elif name in ("exec", "discard", "reset"):
            self._queueing = False

    async def _listen(self, reply: Reply) -> None:
        """Print messages until the server or Ctrl-C ends it."""
        if self._formatted and not isinstance(reply, str):
            self._ctx.out("Reading messages... (press Ctrl-C to quit)\n")
        while True:
            self.print(reply)
            await self._ctx.stdout.drain()
            reply = await self.receive()

    def print(self, reply: Reply) -> None:
        """Print a reply for people or for programs."""
        options = self._options
        if isinstance(reply, Failure) and "-e" in options.flags:
            self._ctx.err(f"{reply}\n")
        elif "--csv" in options.flags:
            self._ctx.out(f"{csv(reply)}\n")
        elif "--json" in options.flags:
            self._ctx.out(f"{json(reply)}\n")
        elif self._formatted:
            self._ctx.out(shown(list(reply) if isinstance(reply, Push) else reply))
        else:
            delimiter = options.delimiter.encode("utf-8", "surrogateescape")
            self._ctx.stdout.write(bare(reply, delimiter) + b"\n")


async def _read_commands(ctx: ShellContext, session: _Session, version: str) -> int:
    """Run the commands on standard input."""
    if ctx.stdin is None:
        return 0
    await session.connect()
    await _prompt(ctx, session)
    async for line in input_lines(replace(ctx, send_prompt=None), (), "redis-cli"):
        if line == END_OF_INPUT and ctx.send_prompt is not None:
            break
        words = split_words(line.encode("utf-8", "surrogateescape"))
        if words is None:
            ctx.out("Invalid argument(s)\n")
        elif words and words[0].lower() in (b"quit", b"exit"):
            break
        elif words and words[0].lower() in (b"help", b"?"):
            ctx.out(_HELP.format(version=version))
        elif words and words[0].lower() == b"clear":
            ctx.out("\x1b[H\x1b[2J")
        elif words:
            times = whole_number(words[0].decode("utf-8", "replace")) if len(words) > 1 else None
            for _ in range(1 if times is None else times):
                await session.run(words if times is None else words[1:])
        await _prompt(ctx, session)
    return 0


async def _prompt(ctx: ShellContext, session: _Session) -> None:
    if ctx.send_prompt is None and ctx.tty:
        ctx.out(session.prompt)
    await ctx.stdout.drain()
    await ctx.stderr.drain()
    if ctx.send_prompt is not None:
        await ctx.send_prompt(session.prompt)


async def _scan(session: _Session, pattern: str) -> int:
    """Print all keys."""
    if not await session.connect():
        return 1
    cursor: Reply = b"0"
    while True:
        assert isinstance(cursor, bytes)
        reply = await session.request([b"SCAN", cursor, b"MATCH", pattern.encode()])
        if isinstance(reply, Failure) or not isinstance(reply, list):
            session.print(reply)
            return 1
        cursor, keys = reply
        assert isinstance(keys, list)
        for key in keys:
            session.print(key)
        if cursor == b"0":
            return 0


async def _run(ctx: ShellContext, options: _Options, version: str) -> int:
    if options.password and "--no-auth-warning" not in options.flags:
        ctx.err(
            "Warning: Using a password with '-a' or '-u' option on the command line interface may "
            "not be safe.\n"
        )
    session = _Session(ctx, options)
    try:
        if "--scan" in options.flags:
            return await _scan(session, options.pattern)
        words = [word.encode("utf-8", "surrogateescape") for word in options.words]
        if not words:
            return await _read_commands(ctx, session, version)
        if "-x" in options.flags:
            last = b""
            while data := await ctx.read():
                last += data
            words.append(last)
        if not await session.connect():
            return 1
        times = whole_number(options.repeat)
        left = times if times is not None else -1
        failed = False
        while left:
            failed = not await session.run(words) or failed
            left -= 1
            if left:
                await asyncio.sleep(float(options.interval))
        return int(failed and "-e" in options.flags)
    except (ConnectionError, PeerError) as error:
        ctx.err(f"Error: {error}\n")
        return 1
    finally:
        session.close()


def redis_cli(version: str) -> Command:
    """The command of a version's image."""

    async def run(ctx: ShellContext, argv: list[str]) -> int:
        if argv[1:] == ["--help"]:
            ctx.out(f"redis-cli {version}\n\n{USAGE}")
            return 0
        try:
            options = _parse(argv)
            float(options.interval)
        except (_UsageError, ValueError) as error:
            ctx.err(f"{error}\n")
            return 1
        if options.flags & {"--version", "-v"}:
            ctx.out(f"redis-cli {version}\n")
            return 0
        return await _run(ctx, options, version)

    return Command(run, usage=USAGE, interruptible=True)
