"""agnhost's command line: finds the subcommand, reads its flags, runs it."""

from __future__ import annotations

import asyncio
from importlib import import_module
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.flags import FlagError
from podwire.emulator.userland.images.agnhost.core.command_line import flags_help, parse
from podwire.emulator.userland.images.agnhost.core.subcommands import NOT_BUILT, root_help, unknown
from podwire.emulator.userland.images.agnhost.server_base import EXIT_SIGTERM
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.run import run_command
from podwire.emulator.userland.workloads.context import ContainerContext

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence
    from typing import Any

    from podwire.emulator.userland.images.agnhost.core.command_line import Flag, Options
    from podwire.emulator.userland.program_io import ByteSink
    from podwire.emulator.userland.shell.context import ShellContext

    Run = Callable[[ContainerContext, Options], Coroutine[Any, Any, int]]

# The directory that the image has for netexec's /upload.
UPLOADS: Final = "/uploads"


class Subcommand(NamedTuple):
    """Where a subcommand is: a module here, its coroutine and its flags.

    ``run`` and ``flags`` are names in ``module``; "" means no flags.  ``text`` is the help's line.
    A subcommand exits on SIGTERM, with the exit code ``at_sigterm`` unless something fails.
    ``operands`` is how many words it takes; None is any number, and then there are no flags.
    """

    module: str
    text: str
    run: str = "run"
    flags: str = "FLAGS"
    at_sigterm: int = EXIT_SIGTERM
    operands: int | None = 0


SUBCOMMANDS: Final = {
    "connect": Subcommand(
        "connect", "Attempts a TCP, UDP or SCTP connection and returns useful errors", operands=1
    ),
    "crd-conversion-webhook": Subcommand(
        "webhook",
        "Starts HTTP server on port 443 for testing CustomResourceConversionWebhook",
        "run_conversion",
        "CONVERSION_FLAGS",
    ),
    "dns-server-list": Subcommand(
        "small", "Prints the host's DNS Server list", "dns_server_list", ""
    ),
    "dns-suffix": Subcommand("small", "Prints the host's DNS suffix list", "dns_suffix", ""),
    "entrypoint-tester": Subcommand(
        "small", "Prints the args it's passed and exits", "entrypoint_tester", "", operands=None
    ),
    "etc-hosts": Subcommand("small", "Prints the host's /etc/hosts file", "etc_hosts", ""),
    "grpc-health-checking": Subcommand(
        "grpc_health", "Starts a simple grpc health checking endpoint"
    ),
    "guestbook": Subcommand(
        "guestbook", "Creates a HTTP server with various endpoints representing a guestbook app"
    ),
    "inclusterclient": Subcommand(
        "in_cluster", 'Periodically poll the Kubernetes "/healthz" endpoint'
    ),
    "liveness": Subcommand("liveness", "Starts a server that is alive for 10 seconds", flags=""),
    "logs-generator": Subcommand(
        "small", "Outputs lines of logs to stdout uniformly", "logs_generator", "LOAD_FLAGS"
    ),
    "mounttest": Subcommand(
        "mounttest",
        "Creates files with given permissions and outputs FS type, owner, mode, permissions, "
        "contents of files",
    ),
    "net": Subcommand("net", "Creates webserver or runner for various networking tests"),
    "netexec": Subcommand(
        "netexec", "Creates HTTP(S) and UDP servers with various endpoints", at_sigterm=0
    ),
    "nettest": Subcommand(
        "nettest",
        "Starts a tiny web server for checking networking connectivity",
        at_sigterm=0,
    ),
    "no-snat-test": Subcommand("no_snat", "Creates the /checknosnat and /whoami endpoints"),
    "no-snat-test-proxy": Subcommand(
        "no_snat", "Creates a proxy for the /checknosnat endpoint", "run_proxy", "PROXY_FLAGS"
    ),
    "pause": Subcommand("small", "Pauses the execution", "pause", ""),
    "port-forward-tester": Subcommand(
        "port_forward", "Creates a TCP server that sends chunks of data", flags=""
    ),
    "porter": Subcommand("porter", "Serves requested data on ports specified in ENV variables"),
    "serve-hostname": Subcommand("serve_hostname", "Serves the hostname", at_sigterm=0),
    "tcp-reset": Subcommand(
        "port_forward",
        "Serves on a tcp port and RST the connections received",
        "tcp_reset",
        "RESET_FLAGS",
        at_sigterm=0,
    ),
    "test-webserver": Subcommand("files", "Starts a simple HTTP fileserver"),
    "webhook": Subcommand(
        "webhook",
        "Starts a HTTP server, useful for testing MutatingAdmissionWebhook and "
        "ValidatingAdmissionWebhook",
    ),
}


async def agnhost(ctx: ContainerContext) -> int:
    """Run the subcommand in the first argument; its exit code is the program's."""
    words = ctx.argv[1:]
    if not words or words[0] in ("help", "-h", "--help"):
        ctx.stdout.write(_help(words[1:]).encode())
        return 0
    name = words[0]
    if name in NOT_BUILT:
        ctx.print_error(f"Error: {name}: {NOT_BUILT[name]}")
        return 1
    subcommand = SUBCOMMANDS.get(name)
    if subcommand is None:
        ctx.print_error(unknown(name))
        return 1
    if {"-h", "--help"} & set(words) and subcommand.operands is not None:
        ctx.stdout.write(_help([name]).encode())
        return 0
    module = import_module(f"{__package__}.{subcommand.module}")
    flags: Sequence[Flag] = getattr(module, subcommand.flags) if subcommand.flags else ()
    try:
        options = parse(() if subcommand.operands is None else words[1:], flags)
        _check_operands(options, subcommand.operands)
    except FlagError as error:
        ctx.print_error(f"Error: {error}")
        return 1
    run: Run = getattr(module, subcommand.run)
    status = await run(ctx, options)
    return subcommand.at_sigterm if ctx.stop.is_set() and not status else status


def _check_operands(options: Options, wanted: int | None) -> None:
    found = len(options.operands)
    if wanted and found != wanted:
        raise FlagError(f"accepts {wanted} arg(s), received {found}")
    if wanted == 0 and found:
        raise FlagError(f"accepts at most 0 arg(s), received {found}")


def _help(words: Sequence[str]) -> str:
    subcommand = SUBCOMMANDS.get(words[0]) if words else None
    if subcommand is None:
        return root_help({name: each.text for name, each in SUBCOMMANDS.items()})
    module = import_module(f"{__package__}.{subcommand.module}")
    flags: Sequence[Flag] = getattr(module, subcommand.flags) if subcommand.flags else ()
    return (
        f"{subcommand.text}\n\nUsage:\n  app {words[0]} [flags]\n\n"
        f"Flags:\n{flags_help(words[0], flags)}"
    )


async def _in_shell(ctx: ShellContext, argv: list[str]) -> int:
    """Run agnhost as a command of a container that runs already."""

    async def run(
        argv: Sequence[str],
        *,
        stdin: asyncio.StreamReader | None,
        stdout: ByteSink,
        stderr: ByteSink,
        interrupt: asyncio.Event,
    ) -> int:
        inner = ctx.subshell().redirected(stdin=stdin, stdout=stdout, stderr=stderr)
        inner.interrupt = interrupt
        return await run_command(inner, argv)

    return await agnhost(
        ContainerContext(
            argv=tuple(argv),
            env=ctx.env,
            hostname=ctx.hostname,
            addresses=ctx.network.addresses(),
            network=ctx.network,
            files=ctx.files,
            stdout=ctx.stdout,
            stderr=ctx.stderr,
            stdin=ctx.stdin,
            stop=asyncio.Event(),
            clock=ctx.clock,
            rng=ctx.rng,
            run=run,
        )
    )


COMMAND: Final = Command(
    _in_shell, usage="Usage:\n  app [command]\n", on_node=False, interruptible=True
)
