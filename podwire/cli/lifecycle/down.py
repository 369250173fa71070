"""podwire down: stop every process of a cluster and remove its files."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cli.lifecycle.demo_session import find_session
from podwire.cli.lifecycle.other_machines import OtherMachines
from podwire.cli.running_cluster import add_name_option, run_async
from podwire.cli.selection import note_selection
from podwire.cluster.client.shutdown import DOWN_TIMEOUT_S, stop
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.contents import own_entries, user_entries
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.start_records import compose_command, remove_unused_etcd_records
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import abridged

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)


def run(args: argparse.Namespace) -> int:
    check_cluster_name(args.name)
    directory = ClusterDirectory(args.name)
    machines = OtherMachines.of(directory.path)
    was_running = end_cluster(directory)
    if was_running:
        result = f"is down{machines.where}"
    elif own_entries(directory.path):
        result = "was not running; removed its files"
    else:
        result = "is not running"
        note_selection(args)
    directory.remove_leftovers()
    directory.remove_kept_logs()
    remove_unused_etcd_records()
    print(f"cluster {args.name!r} {result}")
    if note := machines.after_down(was_running=was_running):
        print(note)
    if kept := user_entries(directory.path):
        print(f"kept in {directory.path} because Podwire did not create it: {abridged(kept, 1)}")
    return 0


def end_cluster(directory: ClusterDirectory, *, keep: bool = False) -> bool:
    """Stop the cluster and wait; ``keep`` preserves its data.  Return whether it was running.

    Raises UsageError if components were started one by one, and with ``keep`` for a demo in tmux.
    """
    name = directory.name
    if session := find_session(directory.path):
        if keep:
            raise UsageError(
                f"cluster {name!r} is a demo in tmux, which cannot be resumed; "
                f"remove it with '{suggest('down')}'"
            )
        session.end()
    if not directory.is_running():
        return session is not None
    if not (directory.supervisor_socket.exists() or directory.is_held_by_up()):
        if not directory.is_running():
            return True  # the supervisor had already closed its socket, and has now exited
        then = "" if keep else f", then run '{suggest('down')}' to remove their files"
        advice = f"stop each one in its terminal (Ctrl-C) or container{then}"
        if compose := compose_command(directory.path, "down", *([] if keep else ["-v"])):
            advice = f"run '{compose}'"
        components = "the demo has ended, but other components" if session else "the components"
        raise UsageError(f"{components} of cluster {name!r} were started separately; {advice}")
    try:
        run_async(stop(directory, keep=keep))
    except TimeoutError:
        raise PodwireError(f"cluster {name!r} did not stop within {DOWN_TIMEOUT_S:.0f} s") from None
    return True
