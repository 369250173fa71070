"""podwire cut, crash and the other subcommands of ``base/fault_kinds.py``: inject a fault."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.cli.running_cluster import RunningCluster, add_name_option, run_async
from podwire.cluster.client.status import lost_machines
from podwire.cluster.faults import checks
from podwire.cluster.faults.targets import split_names
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.fault_settings import impairment_of, parse_setting
from podwire.emulator.net.faults import INCIDENTS, SLOW, LinkFault

if TYPE_CHECKING:
    import argparse

    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

_NAMES: Final = "NAME[,NAME…]"
# The settings of links, in the order of the help: the metavar, the default and the help.
_SETTINGS: Final = {
    "loss": ("PERCENT", 0, "percentage of packets to drop"),
    "duplicate": ("PERCENT", 0, "percentage of packets to deliver twice"),
    "reorder": ("PERCENT", 0, "percentage of packets that skip --delay and overtake others"),
    "corrupt": ("PERCENT", 0, "percentage of packets in which one bit is flipped"),
    "delay": ("TIME", "0s", "latency to add to each packet, such as 100ms or 1.5s"),
    "jitter": ("TIME", "0s", "random variation of --delay, such as 20ms"),
    "rate": ("RATE", None, "bandwidth limit per second, such as 500kbit, 10mbit or 1gbit"),
    "mtu": (
        "BYTES",
        None,
        "silently drop IP packets longer than this; between nodes, tunnel headers count",
    ),
    "port": ("PORT", None, "affect only this port of a pod or Service; needs pods on one side"),
}
_DEFAULT_DELAY: Final = dict(KINDS[SLOW].defaults)["delay"]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    kind = KINDS[parser.prog.removeprefix("podwire ")]
    add_name_option(parser)
    if kind.shape != "incident":
        add_namespace_option(parser)
    _SHAPES[kind.shape][0](parser, kind)


def run(args: argparse.Namespace) -> int:
    return run_async(execute(args, RunningCluster(args.name)))


async def execute(args: argparse.Namespace, cluster: RunningCluster) -> int:
    kind = KINDS[args.verb]
    return await _SHAPES[kind.shape][1](args, kind, cluster)


def add_namespace_option(parser: argparse.ArgumentParser) -> None:
    """Add ``--namespace``."""
    parser.add_argument(
        "-n",
        "--namespace",
        default="default",
        help="namespace of the names that do not start with NAMESPACE/ (default: default)",
    )


def _add_link_arguments(parser: argparse.ArgumentParser, kind: FaultKind) -> None:
    effect = "drop" if kind.name == "cut" else "affect"
    parser.add_argument(
        "--one-way",
        action="store_true",
        help=f"{effect} only packets from the first side to the second (default: both directions)",
    )
    parser.add_argument(
        "machines",
        metavar=_NAMES,
        help="one side of the link: nodes, clients, routers, racks, zones, 'controlplane' or "
        "'etcd'; or pods, as POD, KIND/NAME (such as deployment/web or service/web) or a label "
        "selector (such as app=web)",
    )
    parser.add_argument(
        "others",
        metavar=_NAMES,
        nargs="?",
        help="the other side of the link (default: everything else)",
    )
    for name, (metavar, unset, text) in _SETTINGS.items():
        if name in kind.options:
            default = dict(kind.defaults).get(name, unset)
            limits = ", from 1 to 100" if (kind.name, name) == ("cut", "loss") else ""
            unlimited = "all packets" if name == "port" else "no limit"
            parser.add_argument(
                f"--{name}",
                type=int if name in ("mtu", "port") else str,
                default=default,
                metavar=metavar,
                help=f"{text}{limits} (default: {unlimited if default is None else default})",
            )


def _link_settings(args: argparse.Namespace, kind: FaultKind) -> dict[str, Any]:
    """Return the settings of a link, checked under the names of their flags; raises UsageError."""
    given = {name: each for name in _SETTINGS if (each := getattr(args, name, None)) is not None}
    if given.get("mtu") == 0:
        raise UsageError(
            f"--mtu must be between {checks.MIN_MTU} and {checks.MAX_MTU} bytes, got 0"
        )
    if given.get("port") == 0:
        raise UsageError(f"--port must be between 1 and {checks.MAX_PORT}, got 0")
    if kind.name == "cut":
        loss = parse_setting("loss", args.loss, "--")
        if not 1 <= loss <= 100:
            raise UsageError(f"--loss must be between 1 and 100 percent, got {loss:g}")
        given["loss"] = int(loss) if loss == int(loss) else loss
    impairment = impairment_of(dict(kind.defaults) | given, "--")
    checks.check_impairment(impairment, "--")
    if warning := checks.ineffective_setting(impairment, "--"):
        print(f"warning: {warning}", file=sys.stderr)
    return given


async def _impair_link(args: argparse.Namespace, kind: FaultKind, cluster: RunningCluster) -> int:
    """Impair the link that the arguments select, replacing its earlier fault."""
    options = _link_settings(args, kind) | {"one_way": args.one_way, "namespace": args.namespace}
    status = await cluster.status()
    injector = await cluster.injector(status)
    (fault,) = await injector.plan(kind, args.machines, args.others, **options)
    assert isinstance(fault, LinkFault)
    for old in await injector.add([fault], replace=True):
        print(f"podwire: replaced the earlier fault: {old}", file=sys.stderr)
    print(f"{fault}; '{suggest('heal')}' restores the link")
    _warn_about_transit(fault, status)
    await warn_about_lost(cluster, status)
    return 0


def _warn_about_transit(fault: LinkFault, status: ClusterStatus) -> None:
    """Warn if a fault is between routers without a common link, and so misses forwarded traffic."""
    near, far = ({each.name for each in side} for side in (fault.near, fault.far))
    routers = {each["name"] for each in status["routers"]}
    if not far or fault.involves_pods or not near | far <= routers:
        return
    if not any(near & {*each["ends"]} and far & {*each["ends"]} for each in status["links"]):
        print(
            "podwire: warning: these routers share no link, so the packets that they forward are "
            "not affected; name two neighbors, or two racks",
            file=sys.stderr,
        )


def _add_process_arguments(parser: argparse.ArgumentParser, _: FaultKind) -> None:
    parser.add_argument(
        "--one",
        action="store_true",
        help="affect only one pod of a workload, Service or selector (default: all its pods)",
    )
    parser.add_argument(
        "--delay",
        metavar="TIME",
        help="maximum response latency, such as 500ms or 2s, up to 60s; only for 'podwire slow' "
        f"(default: {_DEFAULT_DELAY})",
    )
    parser.add_argument(
        "nodes",
        metavar="NODE",
        nargs="+",
        help="nodes, clients, routers, racks, zones, 'controlplane' or 'etcd'; except for "
        "poweroff, also the programs "
        "'dns', 'kube-proxy' and 'NODE/DAEMON', where DAEMON is kube-proxy, kubelet, flanneld, "
        "felix, bird, weave, weave-npc, gossip, routed or speaker, and pods, as POD, KIND/NAME "
        "(such as deployment/web or service/web) or a label selector (such as app=web)",
    )


async def _fail_processes(
    args: argparse.Namespace, kind: FaultKind, cluster: RunningCluster
) -> int:
    if args.delay is not None and "delay" not in kind.options:
        raise UsageError(f"--delay does not apply to {kind}; use 'podwire slow'")
    delay = dict(kind.defaults).get("delay", "0") if args.delay is None else args.delay
    if (delay_s := parse_duration_s(delay)) is None:
        raise UsageError(f"--delay must be a duration such as 500ms or 2s, got {delay!r}")
    status = await cluster.status()
    injector = await cluster.injector(status)
    names = [name for text in args.nodes for name in split_names(text)]
    # All names are checked before the first one fails.
    plans = [
        await injector.plan_process(name, kind, delay_s, namespace=args.namespace, one=args.one)
        for name in names
    ]
    for faults in plans:
        await injector.add(faults, replace=True)
        for fault in faults:
            print(fault.with_remedy())
    if any(fault.program for faults in plans for fault in faults):
        await warn_about_lost(cluster, status)
    return 0


def percentage(text: str) -> float:
    """Parse ``30`` or ``30%``; argparse's error shows this function's name."""
    return float(text.removesuffix("%"))


def _add_incident_arguments(parser: argparse.ArgumentParser, _: FaultKind) -> None:
    parser.add_argument(
        "--probability",
        type=percentage,
        default=100,
        metavar="PERCENT",
        help="percentage of the susceptible packets that trigger the bug (default: 100)",
    )
    parser.add_argument(
        "incident",
        metavar="INCIDENT",
        help="; ".join(f"{name}: a node loses {lost}" for name, lost in INCIDENTS.items()),
    )
    parser.add_argument(
        "nodes", metavar="NODE", nargs="*", help="affected nodes (default: all, also later ones)"
    )


async def _start_incident(
    args: argparse.Namespace, kind: FaultKind, cluster: RunningCluster
) -> int:
    status = await cluster.status()
    injector = await cluster.injector(status)
    name, nodes = args.incident, ",".join(args.nodes) if args.nodes else None
    faults = await injector.plan(kind, name, nodes=nodes, probability=args.probability)
    await injector.add(faults, replace=True)
    for fault in faults:
        print(fault)
    print(f"a node can now lose {INCIDENTS[name]}; '{suggest('heal', name)}' ends the incident")
    for warning in await injector.incident_warnings(faults):
        print(f"warning: {warning}", file=sys.stderr)
    await warn_about_lost(cluster, status)
    return 0


def _add_action_arguments(parser: argparse.ArgumentParser, _: FaultKind) -> None:
    parser.add_argument(
        "near",
        metavar=_NAMES,
        help="one end of the connections: nodes, clients or pods, named as for 'podwire cut'",
    )
    parser.add_argument("far", metavar=_NAMES, nargs="?", help="the other end (default: any)")
    parser.add_argument(
        "--silent",
        action="store_true",
        help="notify neither end, and drop the connections' later segments, as after a failover "
        "or a NAT's timeout (default: both ends get ECONNRESET)",
    )


async def _act(args: argparse.Namespace, kind: FaultKind, cluster: RunningCluster) -> int:
    injector = await cluster.injector(await cluster.status())
    link = await injector.plan_action(kind, args.near, args.far, args.namespace)
    affected = counted(await injector.act(kind, link, silent=args.silent), kind.unit)
    print(f"{kind} {affected} silently" if args.silent else f"{kind} {affected}")
    return 0


# For each shape: the function that adds its arguments, and the one that runs the subcommand.
_SHAPES: Final = {
    "link": (_add_link_arguments, _impair_link),
    "process": (_add_process_arguments, _fail_processes),
    "incident": (_add_incident_arguments, _start_incident),
    "action": (_add_action_arguments, _act),
}


async def warn_about_lost(cluster: RunningCluster, before: ClusterStatus) -> None:
    """Name the machines that could not apply a change of the stored faults."""
    for lost in lost_machines(await cluster.status()) if "machine" in before else ():
        print(f"podwire: {lost}; it applies the change when it returns", file=sys.stderr)
