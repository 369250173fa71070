"""crictl on a node: ps, pods, images, inspect, inspectp, logs, exec, stop and version.

crictl replaced docker when the kubelet dropped it; both show the same containers.
"""

from __future__ import annotations

import getopt
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.docker.client import execute, print_log, stop
from podwire.agents.kubelet.docker.core.listing import duration, size_text
from podwire.agents.kubelet.docker.core.record import find, newest_first
from podwire.agents.kubelet.logs import LogOptions
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.regexp import compile_regexp
from podwire.emulator.base.go.templates.execution import render
from podwire.emulator.kube.client.meta import format_time
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.options import OptionError, not_emulated

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.agents.kubelet.docker.core.record import DockerContainer
    from podwire.agents.kubelet.docker.runtime import Found, Runtime
    from podwire.emulator.userland.shell.context import ShellContext

    Options = dict[str, str]
    Verb = Callable[[Runtime, ShellContext, Options, list[str]], Awaitable[int]]

VERSION: Final = "v1.34.0"
SHORT_ID: Final = 13
_POD: Final = "io.kubernetes.pod."
_SOCKET: Final = "/run/containerd/containerd.sock"
_MAX_OPERANDS: Final = {"ps": 0, "pods": 0, "images": 1, "logs": 1, "version": 0}
_SANDBOX: Final = "POD"


async def crictl(runtime: Runtime, ctx: ShellContext, argv: list[str]) -> int:
    """Run a subcommand."""
    words = list(argv[1:])
    while words and words[0] in ("-r", "--runtime-endpoint", "-i", "--image-endpoint"):
        if "".join(words[1:2]).removeprefix("unix://").removeprefix("/var") != _SOCKET:
            raise not_emulated(f"an endpoint other than unix://{_SOCKET}")
        del words[:2]
    if words[:1] in (["-v"], ["--version"]):
        ctx.out(f"crictl version {VERSION}\n")
        return 0
    name = words.pop(0) if words else "help"
    if name not in _VERBS:
        ctx.out("NAME:\n   crictl - client for CRI\n\nCOMMANDS:\n")
        ctx.out("".join(f"   {verb}\n" for verb in _VERBS))
        return int(name not in ("help", "-h", "--help"))
    run, letters, known = _VERBS[name]
    try:
        parse = getopt.getopt if name == "exec" else getopt.gnu_getopt
        found, rest = parse(words, letters, known)
    except getopt.GetoptError as error:
        ctx.err(f"Incorrect Usage: flag provided but not defined: -{error.opt}\n")
        return 1
    # The first letter of each long option, but for one.
    options = {"s" if key == "--namespace" else key.lstrip("-")[:1]: value for key, value in found}
    if surplus := rest[_MAX_OPERANDS.get(name, len(rest)) :]:
        raise OptionError(f"{name}: extra operand '{surplus[0]}'")
    if options.get("o", "json") not in ("json", "go-template"):
        raise not_emulated(f"--output {options['o']}")
    if name == "logs" and options.get("t", "-1") != "-1" and whole_number(options["t"]) is None:
        raise OptionError(f"invalid number '{options['t']}' for --tail")
    try:
        return await run(runtime, ctx, options, rest)
    except UsageError as error:
        ctx.err(f"{error}\n")
        return 1


def _is_sandbox(record: DockerContainer) -> bool:
    return record.labels.get("io.kubernetes.container.name") == _SANDBOX


def _one(runtime: Runtime, words: list[str], *, sandbox: bool) -> Found:
    """The container or pod with that beginning of an ID; raises UsageError."""
    if not words or not words[0]:
        raise UsageError("ID cannot be empty")
    known = [each for each in runtime.containers() if _is_sandbox(each.record) == sandbox]
    record = find((each.record for each in known), words[0])
    for each in known:
        if each.record is record:
            return each
    kind = "PodSandbox" if sandbox else "container"
    raise UsageError(
        f'E0000 "{kind}Status from runtime service failed" err="rpc error: code = NotFound desc = '
        f'an error occurred when try to find {kind} \\"{words[0]}\\": not found"'
    )


def _chosen(runtime: Runtime, options: Options, *, sandbox: bool) -> list[DockerContainer]:
    """The records that a table shows: with -a also exited ones."""
    found = [
        each.record
        for each in runtime.containers()
        if _is_sandbox(each.record) == sandbox
        and (sandbox or "a" in options or each.record.exit_code is None)
    ]
    name, namespace = options.get("n", ""), options.get("s", "")
    field = "io.kubernetes.pod.name" if sandbox else "io.kubernetes.container.name"
    return [
        each
        for each in newest_first(found)
        if compile_regexp(name).matches(each.labels.get(field, ""))
        and compile_regexp(namespace).matches(each.labels.get(f"{_POD}namespace", ""))
    ]


def _print(ctx: ShellContext, options: Options, rows: list[list[str]]) -> int:
    """A table, or with -q its first column."""
    if "q" in options:
        ctx.out("".join(f"{row[0]}\n" for row in rows[1:]))
    else:
        ctx.out(Columns(10).align(rows))
    return 0


async def _ps(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    now = ctx.clock.time()
    sandboxes = {each.labels[f"{_POD}uid"]: each for each in _chosen(runtime, {}, sandbox=True)}
    rows = [["CONTAINER", "IMAGE", "CREATED", "STATE", "NAME", "ATTEMPT", "POD ID", "POD",
             "NAMESPACE"]]  # fmt: skip
    for each in _chosen(runtime, options, sandbox=False):
        labels, sandbox = each.labels, sandboxes.get(each.labels[f"{_POD}uid"])
        rows.append(
            [
                each.container_id[: None if "q" in options else SHORT_ID],
                each.image_id.removeprefix("sha256:")[:SHORT_ID],
                f"{duration(now - each.created_at)} ago",
                "Running" if each.exit_code is None else "Exited",
                labels["io.kubernetes.container.name"],
                labels.get("io.kubernetes.container.restartCount", "0"),
                "" if sandbox is None else sandbox.container_id[:SHORT_ID],
                labels[f"{_POD}name"],
                labels[f"{_POD}namespace"],
            ]
        )
    return _print(ctx, options, rows)


async def _pods(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    now = ctx.clock.time()
    rows = [["POD ID", "CREATED", "STATE", "NAME", "NAMESPACE", "ATTEMPT", "RUNTIME"]]
    rows += [
        [
            each.container_id[: None if "q" in options else SHORT_ID],
            f"{duration(now - each.created_at)} ago",
            "Ready",
            each.labels[f"{_POD}name"],
            each.labels[f"{_POD}namespace"],
            "0",
            "(default)",
        ]
        for each in _chosen(runtime, options, sandbox=True)
    ]
    return _print(ctx, options, rows)


async def _images(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    rows = [["IMAGE", "TAG", "IMAGE ID", "SIZE"]]
    rows += [
        [each.repository, each.tag, each.image_id.removeprefix("sha256:")[:SHORT_ID],
         size_text(each.size).replace(" ", "")]
        for each in runtime.images(words)
    ]  # fmt: skip
    return _print(ctx, options, rows)


def _document(found: Found) -> dict[str, Any]:
    """The output of ``inspect``; the process and the network namespace are in ``info``."""
    record, worker = found.record, found.worker
    sandbox = worker.sandbox
    namespace = {"type": "network"}
    if sandbox is not None and not worker.pod.host_network:
        namespace["path"] = f"/var/run/netns/{sandbox.netns}"
    is_running = record.exit_code is None
    status: dict[str, Any] = {
        "id": record.container_id,
        "metadata": {"name": record.labels["io.kubernetes.container.name"], "attempt": 0},
        "state": "CONTAINER_RUNNING" if is_running else "CONTAINER_EXITED",
        "createdAt": format_time(record.created_at),
        "labels": dict(record.labels),
    }
    if _is_sandbox(record):
        status |= {
            "metadata": {
                "name": worker.pod.name,
                "namespace": worker.pod.namespace,
                "uid": worker.pod.uid,
                "attempt": 0,
            },
            "state": "SANDBOX_READY",
            "network": {
                "additionalIps": [{"ip": ip} for ip in (sandbox.ips[1:] if sandbox else ())],
                "ip": "" if sandbox is None else sandbox.ip,
            },
        }
    else:
        status |= {"image": {"image": record.image}, "imageRef": record.image_id,
                   "exitCode": record.exit_code or 0}  # fmt: skip
    return {
        "info": {"pid": record.pid, "runtimeSpec": {"linux": {"namespaces": [namespace]}}},
        "status": status,
    }


async def _inspect(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    for word in words or [""]:
        _show(ctx, options, _document(_one(runtime, [word], sandbox=False)))
    return 0


async def _inspectp(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    for word in words or [""]:
        _show(ctx, options, _document(_one(runtime, [word], sandbox=True)))
    return 0


def _show(ctx: ShellContext, options: Options, document: dict[str, Any]) -> None:
    if "t" in options:
        ctx.out(render(options["t"], document) + "\n")
    else:
        ctx.out(json.dumps(document, indent=2, ensure_ascii=False) + "\n")


async def _logs(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    found = _one(runtime, words, sandbox=False)
    wanted = LogOptions(follow="f" in options, tail_lines=whole_number(options.get("t", "")))
    return await print_log(found, ctx, wanted)


async def _exec(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    found = _one(runtime, words, sandbox=False)
    if len(words) < 2:
        raise UsageError("exec requires a command")
    return await execute(found, ctx, words[1:], is_interactive="i" in options, tty="t" in options)


async def _stop(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    for word in words:
        await stop(_one(runtime, [word], sandbox=False), ctx)
        ctx.out(f"{word}\n")
    return 0


async def _version(runtime: Runtime, ctx: ShellContext, options: Options, words: list[str]) -> int:
    ctx.out("Version:  0.1.0\nRuntimeName:  containerd\nRuntimeVersion:  v2.1.4\n"
            "RuntimeApiVersion:  v1\n")  # fmt: skip
    return 0


_VERBS: Final[dict[str, tuple[Verb, str, list[str]]]] = {
    "ps": (_ps, "aqn:", ["all", "quiet", "name="]),
    "pods": (_pods, "qn:", ["quiet", "name=", "namespace="]),
    "images": (_images, "q", ["quiet"]),
    "inspect": (_inspect, "o:", ["output=", "template="]),
    "inspectp": (_inspectp, "o:", ["output=", "template="]),
    "logs": (_logs, "f", ["follow", "tail="]),
    "exec": (_exec, "it", ["interactive", "tty"]),
    "stop": (_stop, "", []),
    "version": (_version, "", []),
}
