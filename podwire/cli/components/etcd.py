"""podwire etcd: run only the built-in etcd, in this terminal, with the flags of real etcd."""

from __future__ import annotations

import dataclasses
import functools
import logging
import os
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.server.flags import Options

_LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "panic": logging.CRITICAL,
    "fatal": logging.CRITICAL,
}
# Values of --log-outputs that mean stderr.
_STDERR: Final = ("default", "stderr")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    import argparse

    from podwire.etcd.server.flags import names

    parser.allow_abbrev = False
    parser.argument_default = argparse.SUPPRESS
    parser.add_argument(
        "command",
        nargs="*",
        default=[],
        help="omit to run the server; 'snapshot restore FILE' creates --data-dir from an etcdctl "
        "snapshot or from the data directory of a stopped real etcd",
    )
    parser.add_argument(
        "--skip-hash-check", action="store_true", help="restore a snapshot that has no checksum"
    )
    parser.add_argument(
        "--open",
        action="store_true",
        help="allow other users of the host to connect to loopback addresses",
    )
    parser.add_argument("--version", action="store_true", help="print the version and exit")
    parser.add_argument(
        "--config-file",
        metavar="FILE",
        help="read the flags below from a YAML file, and ignore those on the command line",
    )
    for name, (text, switch) in names().items():
        if switch:
            parser.add_argument(f"--{name}", nargs="?", const="true", metavar="BOOL", help=text)
        else:
            parser.add_argument(f"--{name}", metavar=name.rpartition("-")[2].upper(), help=text)


def run(args: argparse.Namespace) -> int:
    from podwire.etcd.server import flags

    given = {name.replace("_", "-"): value for name, value in vars(args).items()}
    if given.get("version"):
        return _version()
    values = {name: value for name, value in given.items() if name in flags.names()}
    options = flags.read(values, os.environ, given.get("config-file"))
    if args.command:
        return _snapshot(args.command, options, skip="skip-hash-check" in given)
    # Not with foreground.run_in_terminal: importing what it needs would double the start time.
    from podwire.cli.components.recorder import wait_for_network
    from podwire.cluster.state.start_records import remove_unused_etcd_records
    from podwire.cluster.supervisor.process import run_component
    from podwire.emulator.host.sockets.health import answering_health_checks

    wait_for_network(args.command_line)
    exit_code = run_component(
        answering_health_checks(
            functools.partial(_serve, options, "open" in given, args.command_line)
        ),
        name="etcd",
        on_ready=lambda _: None,
        # The log has the error already.
        on_failed=lambda _: None,
    )
    remove_unused_etcd_records()
    return exit_code


async def _serve(options: Options, is_open: bool, command_line: list[str], env: RoleEnv) -> Any:
    from podwire.cli.components.etcd_events import describe_change
    from podwire.cli.components.etcd_port import with_free_port
    from podwire.cli.components.fault_switch import FaultSwitch
    from podwire.cluster.state.switches import etcd_switch, remove_stale_etcd_switches
    from podwire.etcd.server.daemon import run_etcd

    _direct_log(options)
    for note in options.notes:
        env.log.info("%s", note)
    switch = FaultSwitch("etcd", command_line, env.log)
    config = with_free_port(options, env.log)

    def ready(info: str) -> None:
        # Only now are the addresses known to be this server's.
        remove_stale_etcd_switches()
        for host, port, *_ in config.listen_at or [(config.listen_host, config.listen_port)]:
            if port and (recorder := switch.listen(etcd_switch(host, port))):
                recorder.remember({"ready": True, "underlay": host})
        env.on_ready(info)

    guarded = env.guarded_as(is_open=is_open, option="podwire etcd --open")
    with switch:
        described = dataclasses.replace(config, describe_change=describe_change)
        await run_etcd(described, dataclasses.replace(guarded, on_ready=ready))


def _direct_log(options: Options) -> None:
    """Set up logging according to --log-outputs and --log-level."""
    from podwire.cluster.supervisor.process import stream_handler

    root = logging.getLogger()
    root.setLevel(_LEVELS[options.log_level])
    first, *others = root.handlers
    handlers: list[logging.Handler] = []
    for output in options.log_outputs:
        if output in _STDERR:
            handlers.append(first)
            continue
        try:
            handler: logging.Handler = (
                stream_handler(sys.stdout) if output == "stdout" else logging.FileHandler(output)
            )
        except OSError as error:
            raise UsageError(f"--log-outputs: {output}: {error.strerror}") from None
        handler.setFormatter(first.formatter)
        for part in first.filters:
            handler.addFilter(part)
        handlers.append(handler)
    root.handlers[:] = dict.fromkeys((*handlers, *others))


def _version() -> int:
    from podwire.etcd.server.config import SERVER_VERSION

    print(f"etcd Version: {SERVER_VERSION}")
    print("Implementation: Podwire, embedded, one member")
    return 0


def _snapshot(command: list[str], options: Options, *, skip: bool) -> int:
    match command:
        case ["snapshot", "restore", file]:
            from podwire.etcd.core.identity import derive_ids
            from podwire.etcd.server.restore import restore_snapshot

            config = options.config
            ids = derive_ids(config.peer_urls, config.cluster_token)
            print(restore_snapshot(file, config.data_dir, skip_hash_check=skip, ids=ids))
            return 0
        case _:
            words = " ".join(command)
            raise UsageError(
                f"etcd {words}: unknown command; 'podwire etcd' runs the server, 'podwire etcd "
                "snapshot restore FILE' restores a snapshot, and 'podwire etcd --help' lists the "
                "options"
            )
