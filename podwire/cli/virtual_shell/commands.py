"""The ``podwire`` command of the page's shell: the CLI's subcommands, on a virtual cluster."""

from __future__ import annotations

import contextlib
import functools
import io
import types
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.apps.learn import text
from podwire.cli import main, overview
from podwire.cli.in_pod import kubectl_arguments, names_pod
from podwire.cli.running_cluster import RunningCluster
from podwire.cli.virtual_shell.terminal import Terminal
from podwire.cluster.client.status import (
    check_api_server,
    check_node,
    machines_of,
    unknown_node,
)
from podwire.emulator.base.commands import DEFAULT_CLUSTER, advising_in_browser, suggesting_for
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.waits import run_until_set
from podwire.emulator.kube.client.pod_references import locate_pod
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.relay import Relay
from podwire.emulator.userland.shell.run import EXIT_SIGINT, run_command
from podwire.testing.observed import Completed

if TYPE_CHECKING:
    from argparse import Namespace
    from collections.abc import Coroutine, Generator, Sequence

    from podwire.cluster.faults.injector import Injector
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.testing.backends.virtual import Simulated

# Subcommands that run another command, and so need the terminal's streams.
_INTERACTIVE: Final = ("exec", "shell", "logs", "kubectl", *networks.VERBS)
AVAILABLE: Final = (
    *_INTERACTIVE,
    "trace",
    "diagnose",
    "changes",
    *overview.groups()[overview.FAULTS],
    "version",
)
UNAVAILABLE_OPTIONS: Final = ("svg", "html", "machine")
_INSTEAD: Final = {
    "learn": "use the page's buttons",
    "status": "the map shows the machines and their faults",
    "ui": "the map is on this page",
    "capture": "use tcpdump on a node or in a pod",
    "images": "kubectl describe lists the built-in images for a pod whose image is unknown",
    "env": "this shell's kubectl already uses the cluster",
}


class _PageCluster(RunningCluster):
    """The only cluster of the page."""

    def __init__(self, machines: Simulated, api: RestClient) -> None:
        super().__init__(text.DEFAULT_CLUSTER)
        self.transport = machines.transport
        self._machines = machines
        self._api = api

    async def status(self) -> ClusterStatus:
        return await self._machines.status()

    def client(self, known: ClusterStatus, user_agent: str) -> RestClient:
        return self._machines.client()

    async def injector(self, known: ClusterStatus) -> Injector:
        return await self._machines.injector(self._api)


def podwire_command(machines: Simulated) -> Command:
    """Return the command for a shell on one of these machines."""
    return Command(functools.partial(_podwire, machines), usage=_help())


async def run_podwire(machines: Simulated, argv: Sequence[str]) -> Completed:
    """Run a subcommand that needs no terminal, and return its output."""
    return await _completed(_execute(machines, argv))


async def _podwire(machines: Simulated, ctx: ShellContext, argv: list[str]) -> int:
    if argv[1:2] and argv[1] in _INTERACTIVE:
        return await _report(ctx, _relay(machines, ctx, argv[1:]))
    work = _report(ctx, _execute(machines, argv[1:]), wraps=argv[1:2] in (["trace"], ["diagnose"]))
    return await run_until_set(ctx.interrupt, work, EXIT_SIGINT, name="browser.podwire")


async def _report(ctx: ShellContext, work: Coroutine[Any, Any, int], *, wraps: bool = False) -> int:
    done = await _completed(work)
    ctx.err(done.stderr)
    if wraps and isinstance(ctx.stdout, Terminal):
        ctx.stdout.write_report(done.stdout)
    else:
        ctx.out(done.stdout)
    return done.exit_code


async def _completed(work: Coroutine[Any, Any, int]) -> Completed:
    """Collect what a subcommand prints, and turn its errors into exit codes as ``main`` does."""
    out, err = io.StringIO(), io.StringIO()
    try:
        with suggesting_for(""), advising_in_browser():
            code = await _printing_to(work, out, err)
    except SystemExit as error:  # argparse has printed help or an error
        code = 2 if error.code else 0
    except PodwireError as error:
        err.write(printable(f"podwire: {error}\n", keep="\n\t"))
        code = 2 if isinstance(error, UsageError) else 1
    return Completed(code, out.getvalue(), err.getvalue())


@types.coroutine
def _printing_to(
    work: Coroutine[Any, Any, int], out: io.StringIO, err: io.StringIO
) -> Generator[Any, None, int]:
    """Await a coroutine with its own standard streams, which other tasks do not see."""
    resume = functools.partial(work.send, None)
    while True:
        try:
            with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
                awaited = resume()
        except StopIteration as stop:
            return int(stop.value)
        try:
            yield awaited
            resume = functools.partial(work.send, None)
        except GeneratorExit:
            work.close()
            raise
        except BaseException as error:
            resume = functools.partial(work.throw, error)


def _help() -> str:
    lines = (f"  {name:<11}{overview.summary(name)}\n" for name in AVAILABLE)
    return (
        f"usage: podwire SUBCOMMAND ...\n\nIn the browser:\n{''.join(lines)}\n"
        "'podwire SUBCOMMAND --help' shows the options of a subcommand.\n"
    )


def _parse(argv: Sequence[str]) -> tuple[Any, Namespace]:
    """Return the subcommand's module and arguments; reject what needs an installed Podwire."""
    words = argv[1:] if argv[0] == "help" else argv
    # The parser imports the module of this word, which a site may not contain.
    name = next((word for word in words if not word.startswith("-")), "")
    if name not in AVAILABLE and overview.summary(name):
        instead = _INSTEAD.get(name, "'podwire help' lists the subcommands that are")
        raise UsageError(f"{name} is not available in the browser; {instead}")
    if name in ("dashboard", "graph", "map", "topology"):
        raise UsageError(f"there is no subcommand {name}; {_INSTEAD['ui']}")
    module, args = main.parse([*argv])
    if getattr(args, "name", None) not in (None, text.DEFAULT_CLUSTER, DEFAULT_CLUSTER):
        raise UsageError(f"--name: this page has only one cluster, not {args.name!r}; omit it")
    for option in UNAVAILABLE_OPTIONS:
        if getattr(args, option, None) is not None:
            raise UsageError(f"--{option} is not available in the browser")
    return module, args


async def _execute(machines: Simulated, argv: Sequence[str]) -> int:
    if set(argv) <= {"help", "-h", "--help"}:
        print(_help(), end="")
        return 0 if argv else 2
    module, args = _parse(argv)
    if args.verb == "version":
        return int(module.run(args))
    if args.verb != argv[0]:
        raise UsageError("the subcommand must come first; see 'podwire help'")
    async with machines.client() as api:
        return int(await module.execute(args, _PageCluster(machines, api)))


async def _relay(machines: Simulated, ctx: ShellContext, argv: Sequence[str]) -> int:
    """Run the command that a subcommand names, in this shell, on a machine or in a pod."""
    if argv[0] in networks.VERBS:
        if ctx.commands.find(argv[0]) is None:
            raise UsageError(f"{argv[0]}: this cluster's pod network does not have it")
        return await run_command(ctx, argv)
    _, args = _parse(argv)
    if args.verb == "kubectl":
        return await run_command(ctx, ["kubectl", *args.argv])
    name = args.component or "" if args.verb == "logs" else args.node
    is_shell = args.verb == "shell"
    if not (is_shell or getattr(args, "stdin", False)):
        ctx = replace(ctx, stdin=None, send_prompt=None, tty=False)
    command = ["sh"] if is_shell else getattr(args, "argv", [])
    status = await machines.status()
    if name and (args.namespace or names_pod(name)):
        if getattr(args, "style", ""):
            raise UsageError("--style applies only to nodes, clients and routers")
        check_api_server(status)
        async with machines.client() as api:
            pod = await locate_pod(api, name, args.namespace or "default")
        if args.verb == "logs":
            words = ["logs", *["--follow"] * args.follow]
        else:
            flags = ["-it"] if is_shell and ctx.send_prompt else ["-i"] if ctx.stdin else []
            words = ["exec", *flags, "--", *command]
        return await run_command(ctx, ["kubectl", *kubectl_arguments(*pod, *words)])
    if args.verb == "logs":
        raise UsageError(
            "components have no log files in the browser; name a pod, such as pod/web, or use "
            "'podwire exec NODE -- journalctl'"
        )
    known = {each["name"]: each for each in machines_of(status)}
    if name not in known:
        raise unknown_node(status, name, "; for a pod, use pod/NAME")
    await check_node(known[name], machines.transport)
    async with machines.connect(name) as client:
        return await Relay(ctx).run(client, command, style=args.style)
