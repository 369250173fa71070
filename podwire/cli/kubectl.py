"""podwire kubectl: run the user's kubectl, or else the built-in one, against a cluster."""

from __future__ import annotations

import argparse
import json
import os
import re
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from podwire.cli.env import client_environment
from podwire.cli.running_cluster import add_name_option, run_async
from podwire.cluster.client.kubectl_lookup import find_kubectl
from podwire.cluster.client.status import check_api_server, fetch_status, lost_machines
from podwire.cluster.state.contents import ATTACHED, ATTACHED_CLIENT
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.control.supervisor_messages import describe_outage

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# Set for the user's kubectl, which may be a wrapper that runs "podwire kubectl" again.
CALLER_VARIABLE: Final = "PODWIRE_KUBECTL_CALLER"
# A plugin of kubectl may run "podwire kubectl" with other arguments.  A program that is nested this
# often is taken for a wrapper that rewrites its arguments.
MAX_NESTING: Final = 3
# Linux limits one variable to 128 KiB, so only the beginning of the arguments is compared.
MAX_COMPARED_CHARACTERS: Final = 4096
# The words of kubectl commands that need no API server, and of those that reach a pod's node.
_OFFLINE: Final = frozenset(("config", "completion", "help", "--help", "-h", "--client"))
_TO_KUBELET: Final = frozenset(("attach", "cp", "exec", "logs", "port-forward"))
_KIND_CONTEXT: Final = re.compile(r"^current-context: kind-(\S+)$", re.MULTILINE)


class _Caller(NamedTuple):
    """An outer ``podwire kubectl``: its cluster, its arguments, and the programs run so far."""

    cluster: str
    arguments: str
    programs: list[str]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s [--name NAME] [--builtin] [--] ARGUMENT ..."
    parser.epilog = (
        "Podwire's options must come first. All arguments from the first other word on are "
        "passed to kubectl, including a later --name. 'podwire kubectl help' shows kubectl's "
        "help."
    )
    add_name_option(parser)
    parser.add_argument(
        "--builtin", action="store_true", help="run the built-in kubectl even if one is installed"
    )
    parser.add_argument("argv", nargs="*", help=argparse.SUPPRESS)


def split_arguments(words: list[str]) -> tuple[list[str], list[str]]:
    """Split the words after ``podwire kubectl`` into Podwire's options and kubectl's arguments."""
    at = 0
    while at < len(words):
        if words[at] == "--name":
            at += 2
        elif words[at] in ("--builtin", "-h", "--help") or words[at].startswith("--name="):
            at += 1
        else:
            break
    rest = words[at:]
    return words[:at], rest[1:] if rest[:1] == ["--"] else rest


def run(args: argparse.Namespace) -> int:
    arguments = "\0".join(args.argv)
    caller = _caller()
    programs = [] if caller is None else caller.programs
    name = args.name
    skip = [each for each in programs if programs.count(each) >= MAX_NESTING]
    if caller is not None and caller.arguments in arguments:
        # A wrapper has passed the arguments on, perhaps with more.
        skip = programs
        if name != caller.cluster:
            raise UsageError(
                f"{', '.join(programs)} selects cluster {name!r} instead of {caller.cluster!r}: "
                "remove it from PATH, or use 'podwire kubectl --builtin'"
            )
    status = _status_of(name, args)
    environment = {**os.environ, **_cluster_variables(status)}
    if not args.builtin and (program := find_kubectl(skip)):
        tried = [*programs, os.path.realpath(program)]
        ours = _Caller(name, arguments[:MAX_COMPARED_CHARACTERS], tried)
        _replace_process(program, args.argv, {**environment, CALLER_VARIABLE: json.dumps(ours)})
    from podwire.emulator.base.imports import import_aiohttp

    import_aiohttp()
    from podwire.cli.builtin_kubectl import run_builtin

    return run_builtin(args.argv, environment, is_open=status.get("open", False))


def _caller() -> _Caller | None:
    if not (text := os.environ.get(CALLER_VARIABLE)):
        return None
    try:
        cluster, arguments, programs = json.loads(text)
        return _Caller(str(cluster), str(arguments), list(programs))
    except ValueError, TypeError:
        raise UsageError(f"{CALLER_VARIABLE} is reserved for 'podwire kubectl': unset it") from None


def _status_of(name: str, args: argparse.Namespace) -> ClusterStatus:
    """Return the status, and warn about outages; raise UsageError unless the cluster is running.

    Without a kubeconfig, kubectl would connect to a default address that is not the cluster's.
    """
    try:
        status = run_async(fetch_status(name))
    except UsageError as error:
        if not args.is_named and any(word.partition("=")[0] == "--name" for word in args.argv):
            raise UsageError(
                f"{error}; the cluster's name must come first: 'podwire kubectl --name NAME ...'"
            ) from None
        raise
    if outage := status["controlplane"].get("outage"):
        raise UsageError(describe_outage("controlplane", outage))
    if outage := status["etcd"].get("outage"):
        print(f"podwire: warning: {describe_outage('etcd', outage)}", file=sys.stderr)
    if not status["controlplane"]["server"] or not os.path.isfile(status["kubeconfig"]):
        raise UsageError(
            f"cluster {name!r} has no running control plane, or {status['kubeconfig']} is missing; "
            f"see 'podwire status --name {name}'"
        )
    if "lost" in status["controlplane"] and args.argv and not _OFFLINE & {*args.argv}:
        check_api_server(status)
    for lost in lost_machines(status) if _TO_KUBELET & {*args.argv} else ():
        print(f"podwire: warning: {lost}; its pods are unreachable", file=sys.stderr)
    _warn_about_other_cluster(name, Path(status["kubeconfig"]), is_named=args.is_named)
    return status


def _cluster_variables(status: ClusterStatus) -> dict[str, str]:
    """Return the variables of ``podwire env``."""
    variables = client_environment(status, os.environ)
    # An attached test's ``cluster.kubeconfig`` selects the same cluster, and records its objects.
    file = Path(os.environ.get("KUBECONFIG", ""))
    if file.parent == Path(status["directory"], ATTACHED) and file.name.startswith(ATTACHED_CLIENT):
        del variables["KUBECONFIG"]
    return variables


def _warn_about_other_cluster(name: str, kubeconfig: Path, *, is_named: bool) -> None:
    """Warn if the shell's KUBECONFIG, or the context of the cluster's, is another cluster's."""
    first = Path(os.environ.get("KUBECONFIG", "").partition(os.pathsep)[0]).absolute()
    if not is_named and first.parent.parent == home() and first.parent.name != name:
        print(
            f"podwire: warning: using cluster {name!r}, although KUBECONFIG belongs to "
            f"{first.parent.name!r}; select one with --name or 'podwire env'",
            file=sys.stderr,
        )
    # 'podwire kind create cluster' switches the context of the file in KUBECONFIG, as kind does.
    found = _KIND_CONTEXT.search(kubeconfig.read_text(errors="replace"))
    if found and name not in (found[1], f"kind-{found[1]}"):
        print(
            f"podwire: warning: the current context of {kubeconfig} is cluster {found[1]!r}; "
            f"switch back with 'podwire kubectl --name {name} config use-context {name}'",
            file=sys.stderr,
        )


def _replace_process(program: str, argv: list[str], environment: dict[str, str]) -> NoReturn:
    """Become kubectl, which thus gets the streams, terminal and signals, and sets the exit code."""
    sys.stdout.flush()
    # Python ignores these two, and kubectl would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execve(program, [program, *argv], environment)
    except OSError as error:
        raise PodwireError(
            f"cannot run {program}: {error.strerror}; repair or remove it, or use "
            "'podwire kubectl --builtin'"
        ) from None
