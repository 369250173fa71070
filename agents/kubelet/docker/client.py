"""The docker client on a node: ps, images, inspect, logs, exec, kill, stop, top and version."""

from __future__ import annotations

import asyncio
import getopt
import json
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.docker.core import listing
from podwire.agents.kubelet.docker.core.inspection import document
from podwire.agents.kubelet.docker.core.record import find, newest_first
from podwire.agents.kubelet.logs import LogOptions, read_log
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.go.templates.execution import render
from podwire.emulator.host.oci.core.references import familiar_repository, names_image
from podwire.emulator.userland.shell.commands.processes.kill import signal_name
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.options import OptionError, no_effect, not_emulated

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from podwire.agents.kubelet.docker.runtime import Found, Runtime
    from podwire.emulator.userland.shell.context import ShellContext

    Options = dict[str, list[str]]
    Verb = Callable[[Runtime, ShellContext, Options, list[str]], Awaitable[int]]

# How long ``docker stop`` waits before it kills.
STOP_S: Final = 10.0


async def docker(runtime: Runtime, ctx: ShellContext, argv: list[str]) -> int:
    """Run a subcommand, written as ``docker ps`` or ``docker container ls``."""
    words = list(argv[1:])
    if words[:1] in (["container"], ["image"]) and len(words) > 1:
        kind = words.pop(0)
        if words[0] in ("ls", "list"):
            words[0] = "ps" if kind == "container" else "images"
    if not words or words[0] in ("help", "--help", "-h"):
        ctx.out("Usage: docker [OPTIONS] COMMAND [arg...]\n\nCommands:\n")
        ctx.out("".join(f"    {name}\n" for name in sorted(_VERBS)))
        return 0
    if words[0] in ("-v", "--version"):
        ctx.out(f"Docker version {ctx.tools.docker}\n")
        return 0
    name = words.pop(0)
    if name not in _VERBS:
        if name in _OF_USERS:
            ctx.err(
                f"docker {name}: this node's containers belong to pods; manage them with kubectl\n"
            )
        else:
            ctx.err(f"docker: '{name}' is not a docker command.\nSee 'docker --help'.\n")
        return 1
    run, known = _VERBS[name]
    names = {letter: word for letter, _, word in _split(known) if letter}
    short = "".join(letter + ":" * word.endswith("=") for letter, word in names.items())
    try:
        # Options after the first container belong to the command that ``exec`` runs there.
        parse = getopt.getopt if name == "exec" else getopt.gnu_getopt
        found, rest = parse(words, short, [word for *_, word in _split(known)])
    except getopt.GetoptError as error:
        flag = f"-{error.opt}" if len(error.opt) > 1 else f"'{error.opt}' in -{error.opt}"
        kind = "unknown flag: -" if len(error.opt) > 1 else "unknown shorthand flag: "
        ctx.err(f"{kind}{flag}\nSee 'docker {name} --help'.\n")
        return 125
    options: Options = {}
    for option, value in found:
        option = option.lstrip("-")
        options.setdefault(names.get(option, option).rstrip("="), []).append(value)
    if {*options.get("user", ())} - {"root", "0"}:
        raise not_emulated("exec --user with a user other than root", 125)
    if missing := [each for each in _MISSING.get(name, ()) if each in options]:
        raise not_emulated(f"{name} --{missing[0]}", 125)
    ctx.err("".join(no_effect("docker", f"--{each}") for each in _WARNED if each in options))
    if surplus := rest[_MAX_OPERANDS.get(name, len(rest)) :]:
        raise OptionError(f"{name}: extra operand '{surplus[0]}'")
    for option in ("last", "tail", "time"):
        for value in options.get(option, ()):
            if whole_number(value) is None and (option, value) != ("tail", "all"):
                raise OptionError(f"invalid number '{value}' for --{option}", 125)
    if options.get("type", ["container"])[-1] != "container":
        raise not_emulated(f"inspect --type {options['type'][-1]}", 125)
    try:
        return await run(runtime, ctx, options, rest)
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 1


def _split(options: str) -> Iterable[tuple[str, str, str]]:
    """Letter, colon and long name of each option; letter and colon are empty if it has none."""
    for word in options.split():
        yield word.partition(":") if ":" in word else ("", "", word)


# -- tables ---------------------------------------------------------------------------------------


async def _ps(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    now = ctx.clock.time()
    records = newest_first(each.record for each in runtime.containers())
    if not {"all", "last", "latest"} & {*options}:
        records = [each for each in records if each.exit_code is None]
    for condition in options.get("filter", ()):
        key, _, value = condition.partition("=")
        if key not in ("name", "id", "label", "status", "ancestor"):
            raise UsageError(f"docker ps: the filter '{key}' is not emulated")
        records = [
            each
            for each in records
            if (key == "name" and value in each.name)
            or (key == "id" and each.container_id.startswith(value))
            or (key == "label" and _has_label(each.labels, value))
            or (key == "status" and value == ("running" if each.exit_code is None else "exited"))
            or (key == "ancestor" and names_image(value, each.image))
        ]
    if "latest" in options or "last" in options:
        records = records[: int(options.get("last", ["1"])[-1] or 1)]
    truncated = "no-trunc" not in options
    rows = [listing.ps_fields(each, now, truncated=truncated) for each in records]
    return _print(ctx, options, rows, listing.PS_HEADINGS)


def _has_label(labels: Mapping[str, str], condition: str) -> bool:
    name, equals, value = condition.partition("=")
    return labels.get(name) == value if equals else name in labels


async def _images(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    now, truncated = ctx.clock.time(), "no-trunc" not in options
    images = [
        each._replace(repository=familiar_repository(each.repository))
        for each in runtime.images(words)
    ]
    rows = [listing.image_fields(each, now, truncated=truncated) for each in images]
    return _print(ctx, options, rows, listing.IMAGE_HEADINGS)


def _print(
    ctx: ShellContext, options: Options, rows: list[dict[str, str]], headings: Mapping[str, str]
) -> int:
    """Print a table, only IDs, or the ``--format`` template."""
    if "quiet" in options:
        ctx.out("".join(f"{row['ID']}\n" for row in rows))
    elif "format" in options:
        template = options["format"][-1].replace("\\t", "\t").replace("\\n", "\n")
        body = template.removeprefix("table ")
        lines = [render(body, row) for row in (headings, *rows)]
        text = "".join(f"{line}\n" for line in lines)
        ctx.out(listing.align(text) if body != template else text.partition("\n")[2])
    else:
        ctx.out(listing.table(headings, rows))
    return 0


# -- single containers ----------------------------------------------------------------------------


def _find(runtime: Runtime, word: str) -> Found | None:
    """A container; raises UsageError for the beginning of several IDs."""
    known = runtime.containers()
    found = find((each.record for each in known), word)
    if isinstance(found, str):
        raise UsageError(f"Error response from daemon: {found}")
    return next((each for each in known if each.record is found), None)


def _require(runtime: Runtime, word: str) -> Found:
    found = _find(runtime, word)
    if found is None:
        raise UsageError(f"Error response from daemon: No such container: {word}")
    return found


def _need(words: list[str], count: int, name: str) -> None:
    if len(words) < count:
        raise UsageError(
            f"\"docker {name}\" requires at least {count} argument(s).\nSee 'docker {name} --help'."
        )


async def _inspect(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 1, "inspect")
    documents: list[dict[str, Any]] = []
    missing = ""
    for word in words:
        found = _find(runtime, word)
        if found is None:
            missing = f"Error: No such image, container or task: {word}\n"
            break
        documents.append(document(found.record))
    if "format" in options:
        for each in documents:
            try:
                ctx.out(render(options["format"][-1], each) + "\n")
            except UsageError as error:
                raise UsageError(f"Template parsing error: {error}") from None
    else:
        ctx.out(json.dumps(documents, indent=4, ensure_ascii=False) + "\n")
    ctx.err(missing)
    return int(bool(missing))


async def _logs(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 1, "logs")
    age_s = parse_duration_s(options.get("since", ["0"])[-1])
    if age_s is None:
        raise not_emulated("logs --since with a value other than a duration", 125)
    wanted = LogOptions(
        since_s=age_s,
        follow="follow" in options,
        timestamps="timestamps" in options,
        tail_lines=whole_number(options.get("tail", ["all"])[-1]),
    )
    return await print_log(_require(runtime, words[0]), ctx, wanted)


async def print_log(found: Found, ctx: ShellContext, wanted: LogOptions) -> int:
    """Print the log of a container, until Ctrl-C if it is followed."""
    if found.log is None:
        return 0

    async def copy() -> None:
        assert found.log is not None
        async for piece in read_log(found.log, wanted, ctx.clock):
            ctx.stdout.write(piece)
            await ctx.stdout.drain()

    copying = asyncio.create_task(copy(), name="docker.logs")
    interrupted = asyncio.create_task(ctx.interrupt.wait(), name="docker.interrupt")
    try:
        await asyncio.wait((copying, interrupted), return_when=asyncio.FIRST_COMPLETED)
        if copying.done():
            copying.result()
        return 0
    finally:
        copying.cancel()
        interrupted.cancel()


async def _exec(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 2, "exec")
    argv = words[1:]
    if "env" in options:
        argv = ["env", *options["env"], *argv]
    return await execute(
        _require(runtime, words[0]),
        ctx,
        argv,
        is_interactive="interactive" in options,
        tty="tty" in options,
    )


async def execute(
    found: Found, ctx: ShellContext, argv: list[str], *, is_interactive: bool, tty: bool
) -> int:
    """Run a command in a container; returns its exit status."""
    container = found.container
    if container is None:
        if found.record.exit_code is None:
            return _no_program(ctx, argv[0])
        raise UsageError(
            f"Error response from daemon: Container {found.record.container_id} is not running"
        )
    if not container.can_execute(argv[0]):
        return _no_program(ctx, argv[0])
    return await container.execute(
        argv,
        stdin=ctx.stdin if is_interactive else None,
        stdout=ctx.stdout,
        stderr=ctx.stderr,
        interrupt=ctx.interrupt,
        tty=ctx.tty and is_interactive and tty,
        send_prompt=ctx.send_prompt if is_interactive else None,
    )


def _no_program(ctx: ShellContext, program: str) -> int:
    ctx.err(
        'rpc error: code = 13 desc = invalid header field value "oci runtime error: exec failed: '
        'container_linux.go:247: starting container process caused \\"exec: \\\\\\"'
        f'{program}\\\\\\": executable file not found in $PATH\\"\\n"\n'
    )
    return 126


async def _kill(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 1, "kill")
    wanted = signal_name(options.get("signal", ["KILL"])[-1])
    if wanted in (None, "EXIT"):
        raise UsageError(f"Error response from daemon: Invalid signal: {options['signal'][-1]}")
    status = 0
    for word in words:
        found = _find(runtime, word)
        if found is None or not ctx.processes.has(found.record.pid):
            cause = f"No such container: {word}"
            if found is not None:
                cause = f"Container {found.record.container_id} is not running"
            ctx.err(f"Error response from daemon: Cannot kill container {word}: {cause}\n")
            status = 1
            continue
        ctx.processes.send_signal(found.record.pid, str(wanted))
        ctx.out(f"{word}\n")
    return status


async def _stop(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 1, "stop")
    for word in words:
        found = _require(runtime, word)
        if found.container is None:
            ctx.processes.send_signal(found.record.pid, "TERM")
        else:
            seconds = whole_number(options.get("time", [""])[-1])
            name = found.container.spec.name
            await found.worker.stop(name, STOP_S if seconds is None else float(seconds))
        ctx.out(f"{word}\n")
    return 0


async def stop(found: Found, ctx: ShellContext, seconds: float = STOP_S) -> None:
    """End a container's program, by SIGKILL after that time."""
    if found.container is None:
        ctx.processes.send_signal(found.record.pid, "TERM")
    else:
        await found.worker.stop(found.container.spec.name, seconds)


async def _top(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    _need(words, 1, "top")
    found = _require(runtime, words[0])
    record, cpu_s = found.record, found.container.usage.cpu_s if found.container else 0
    used = time.strftime("%H:%M:%S", time.gmtime(cpu_s))
    headings = ("UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD")
    cells = ("root", str(record.pid), "1", "-", "-", "?", used, " ".join(record.argv))
    ctx.out(listing.align("\t".join(headings) + "\n" + "\t".join(cells) + "\n"))
    return 0


async def _version(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    version = ctx.tools.docker
    if "format" in options:
        fields = {"Version": version, "Os": "linux", "Arch": "amd64"}
        ctx.out(render(options["format"][-1], {"Client": fields, "Server": fields}) + "\n")
        return 0
    for part in ("Client", "Server"):
        ctx.out(f"{part}:\n Version:      {version}\n OS/Arch:      linux/amd64\n")
        ctx.out("\n" if part == "Client" else "")
    return 0


# Subcommand → its function and options, with their letters: ``f:follow``, ``tail=`` with a value.
_VERBS: Final[dict[str, tuple[Verb, str]]] = {
    "ps": (_ps, "a:all q:quiet f:filter= n:last= l:latest s:size no-trunc format="),
    "images": (_images, "a:all q:quiet f:filter= no-trunc format= digests"),
    "inspect": (_inspect, "f:format= s:size type="),
    "logs": (_logs, "f:follow t:timestamps tail= since= details"),
    "exec": (_exec, "i:interactive t:tty d:detach u:user= e:env= privileged"),
    "kill": (_kill, "s:signal="),
    "stop": (_stop, "t:time="),
    "top": (_top, ""),
    "version": (_version, "f:format="),
}
# The options among those that are rejected.  There are no intermediate images for ``images -a``.
_MISSING: Final = {"images": ("filter",), "exec": ("detach",)}
# The options that draw a warning.  Log lines have no attributes for ``logs --details``.
_WARNED: Final = ("size", "digests", "privileged", "user")
_MAX_OPERANDS: Final = {"ps": 0, "images": 1, "logs": 1, "top": 1, "version": 0}
# Commands that would create or change containers, bypassing the kubelet.
_OF_USERS: Final = (
    "run", "create", "start", "restart", "rm", "rmi", "build", "pull", "push", "commit", "network",
    "volume", "service", "swarm",
)  # fmt: skip
