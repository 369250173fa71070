"""podwire status: show a cluster's processes and topology, or follow the topology's events.

If components are named, only those are shown, and the exit code is 1 unless all of them are ready,
for scripts and container health checks.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cli.lifecycle.bgp_sessions import add_bgp_sessions, bgp_lines, router_lines
from podwire.cli.lifecycle.demo_session import find_session
from podwire.cli.lifecycle.health import (
    check_api_tls,
    check_etcd_writes,
    check_health,
    check_programs,
)
from podwire.cli.lifecycle.missing_network import correct_advice
from podwire.cli.running_cluster import add_name_option, fetch_status, run_async
from podwire.cluster.client import other_version
from podwire.cluster.client.edits import describe_edits
from podwire.cluster.client.status import (
    LOSS_REPORT_S,
    RESPONSE_TIMEOUT_S,
    lost_machines,
    machines_of,
)
from podwire.cluster.client.storage_health import disk_faults
from podwire.cluster.client.topology import active_faults, events_of
from podwire.cluster.spec.names import CONTROL_SUFFIX
from podwire.cluster.state.contents import ROSTER, has_attached_runs
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.sockets import ETCD_SOCKET
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.host.control.interconnect import InterconnectClient, lost_text
from podwire.emulator.host.control.supervisor_messages import describe_outage
from podwire.emulator.kube.apimachinery.times import human_duration
from podwire.emulator.net import events
from podwire.emulator.net.addr import format_ip, join_host_port
from podwire.emulator.net.faults import Impairment, LinkFault, machine_faults, to_json
from podwire.emulator.net.topology import MTU, ActiveFault, Topology

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator, Sequence

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus


# The Service of cluster DNS, unless a user's took its place.
DNS_SERVICE: Final = "kube-system/kube-dns"
ATTACH_LABEL: Final = "attach to the demo"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "component",
        nargs="*",
        metavar="COMPONENT",
        help="show only these components (etcd, controlplane, nodes, clients or routers), and exit "
        "with 1 unless all of them are ready (default: show all)",
    )
    parser.add_argument(
        "-o",
        "--output",
        choices=("table", "json"),
        default="table",
        help="output format (default: table)",
    )
    parser.add_argument(
        "-w",
        "--watch",
        action="store_true",
        help="print a snapshot of the topology, then one line for each change of a machine or a "
        "fault, until the cluster stops",
    )


def run(args: argparse.Namespace) -> int:
    if args.watch:
        return run_async(_watch(args))
    try:
        status = run_async(_status(args))
    except OtherVersionError as error:
        return _show_other_version(args, error)
    components = [status["etcd"], status["controlplane"], *machines_of(status)]
    components += status.get("stopped", ())
    if args.component:
        components = [_component(components, name) for name in args.component]
    if args.output == "json":
        print(json.dumps(components if args.component else status, indent=2))
    else:
        _print_table(status, components)
    return _exit_code(args, components)


def _show_other_version(args: argparse.Namespace, error: OtherVersionError) -> int:
    """Print the processes of a cluster of another version, and how to restart it."""
    status = run_async(other_version.read_status(ClusterDirectory(args.name), RESPONSE_TIMEOUT_S))
    status["warnings"] = [*status.get("warnings", ()), str(error)]
    components = other_version.components_in(status)
    if args.component:
        components = [_component(components, name) for name in args.component]
    if args.output == "json":
        print(json.dumps(components if args.component else status, indent=2))
    else:
        rows = aligned(other_version.table_of(components), gap=2)
        print(*map(printable, rows), f"\nkubeconfig: {status['kubeconfig']}", sep="\n")
        print("faults and health checks: not shown until the restart")
    sys.stdout.flush()
    print(printable(f"podwire: warning: {error}"), file=sys.stderr)
    return _exit_code(args, components)


def _exit_code(args: argparse.Namespace, components: Sequence[ComponentStatus]) -> int:
    # An external etcd has no "ready", unless it is known to be down.
    ready = all(entry.get("ready", True) for entry in components)
    return 0 if ready or not args.component else 1


async def _watch(args: argparse.Namespace) -> int:
    if args.component:
        raise UsageError("--watch follows the whole cluster; omit the names of components")
    stream = events_of(args.name)
    event = await anext(stream)
    links = asyncio.create_task(_watch_machines(args), name="status.machines")
    with contextlib.suppress(PodwireError):
        while True:
            line = _with_time(event)
            print(json.dumps(events.to_json(event)) if args.output == "json" else line, flush=True)
            event = await anext(stream)
    links.cancel()
    print(f"cluster {args.name!r} has stopped", file=sys.stderr)
    return 0


def _with_time(event: object) -> str:
    return f"{datetime.datetime.now().astimezone():%H:%M:%S} {event}"


async def _watch_machines(args: argparse.Namespace) -> None:
    """Print a line when another machine is lost or returns; it is no event of the topology."""
    cluster, lost = ClusterDirectory(args.name), set[str]()
    file = sys.stderr if args.output == "json" else sys.stdout
    while (cluster.path / ROSTER).exists():
        with contextlib.suppress(PodwireError, OSError):
            socket = cluster.sockets / f"gateway{CONTROL_SUFFIX}"
            async with InterconnectClient(socket) as interconnect:
                async for links in interconnect.links():
                    for link in links:
                        name = link["machine"]
                        if (link["route"] == "down") != (name in lost):
                            text = f"machine {name} responds"
                            if name not in lost:
                                text = lost_text(name, link["silent_s"])
                            print(_with_time(text), file=file, flush=True)
                    lost = {link["machine"] for link in links if link["route"] == "down"}
        await asyncio.sleep(LOSS_REPORT_S)


async def _status(args: argparse.Namespace) -> ClusterStatus:
    status = await _with_demo_session(args)
    # Without a supervisor, the status was just made from the answers of the components.
    if status["supervisor"] is not None:
        status = await _checked(args, status)
        sockets = ClusterDirectory(status["name"]).sockets
        await check_etcd_writes(status["etcd"], sockets / ETCD_SOCKET)
    await check_api_tls(status["controlplane"], status["directory"])
    check_programs(status["controlplane"])
    await correct_advice(status)
    await add_bgp_sessions(machines_of(status))
    status["faults"] = disk_faults(status["directory"])
    if has_attached_runs(Path(status["directory"])):
        from podwire.testing.attached.leftovers import describe_leftovers

        status["leftovers"] = await describe_leftovers(status)
    active = await active_faults(status)
    status["cuts"] = [to_json(each.fault, each.pods) for each in active]
    for value, each in zip(status["cuts"], active, strict=True):
        if each.unmatched:
            value["unmatched"] = [*each.unmatched]
    if active:
        await _add_counts(status, active)
    if status["supervisor"] is None:
        status["topology"]["faults"][:0] = [each.to_json() for each in active]
    return status


async def _with_demo_session(args: argparse.Namespace) -> ClusterStatus:
    """Fetch the status, and add the way to a demo in tmux to it, or to the UsageError."""
    try:
        status = await fetch_status(args)
    except UsageError as error:
        if session := find_session(cluster_directory(args.name)):
            raise UsageError(f"{error}\n{ATTACH_LABEL}: {session.attach_command}") from None
        raise
    if session := find_session(Path(status["directory"])):
        status["tmux_attach"] = str(session.attach_command)
    return status


async def _add_counts(status: ClusterStatus, active: Sequence[ActiveFault]) -> None:
    """Add the packets that each link fault has matched to its entry in ``cuts``."""
    from podwire.cluster.faults.count_display import count_fields, describe_count
    from podwire.cluster.faults.counts import fault_counts

    counts = await fault_counts(status, among=[each.fault for each in active])
    for value, each in zip(status["cuts"], active, strict=True):
        if isinstance(each.fault, LinkFault):
            count = counts[each.fault]
            value |= count_fields(count)
            value["count_text"] = describe_count(count, is_active=True)


async def _checked(args: argparse.Namespace, status: ClusterStatus) -> ClusterStatus:
    """Return the status with the results of the health checks."""

    def lost(status: ClusterStatus) -> set[str]:
        return {each["name"] for each in status.get("machines", ()) if each["lost"]}

    entries = [status["etcd"], status["controlplane"], *machines_of(status)]
    await check_health(entries)
    if any("remote_pid" in each and not each.get("responding", True) for each in entries):
        # Their machine may have been lost during the check.
        await asyncio.sleep(LOSS_REPORT_S)
        if lost(later := await fetch_status(args)) - lost(status):
            return await _checked(args, later)
    return status


def _ready(entry: ComponentStatus) -> str:
    if "lost" in entry:
        return "lost"
    if "outage" in entry and entry["pid"]:
        return entry["outage"]["state"]
    if not entry.get("responding", True):
        return "not responding"
    return "yes" if entry["ready"] else "no"


def _component(components: list[ComponentStatus], name: str) -> ComponentStatus:
    for entry in components:
        if entry["name"] == name:
            return entry
    known = ", ".join(entry["name"] for entry in components)
    raise UsageError(f"unknown component {name!r} (available: {known})")


def _print_table(status: ClusterStatus, components: list[ComponentStatus]) -> None:
    topology = Topology.from_json(status["topology"])
    zone = ["ZONE"] if any(machine.zone for machine in topology.machines) else []
    rack = ["RACK"] if any(machine.rack for machine in topology.machines) else []
    host = ["MACHINE"] if "machine" in status else []
    process = ("PID", "READY", "RESTARTS", "LAST EXIT")
    ipv6 = ["IPV6"] if any("ip6" in entry for entry in components) else []
    rows = [["COMPONENT", "IP", *ipv6, *zone, *rack, *host, "UNDERLAY", *process]]
    for entry in components:
        if "pid" in entry:
            cells = [
                entry["pid"] or entry.get("remote_pid") or "-",
                _ready(entry),
                entry["restarts"],
            ]
            cells.append(entry["last_exit"] or "-")
        else:
            cells = ["-", "external", "-", "-"]
        where = entry.get("underlay") or ",".join(entry.get("endpoints", ()))
        cells = [*(entry.get("machine", "-") for _ in host), where or "-", *cells]
        cells = [*(entry.get("rack") or "-" for _ in rack), *cells]
        cells = [*(topology.zone_of(entry["name"]) or "-" for _ in zone), *cells]
        cells = [*(entry.get("ip6") or "-" for _ in ipv6), *cells]
        rows.append([entry["name"], entry.get("ip") or "-", *(printable(str(c)) for c in cells)])
    print(*aligned(rows, gap=2), sep="\n")
    faults = lost_machines(status)
    machines = status.get("machines", ())
    faults += [f"machine {each['name']}: {each['problem']}" for each in machines if each["problem"]]
    faults += [
        describe_outage(each["name"], each["outage"]) for each in components if "outage" in each
    ]
    faults += [fault.with_remedy() for fault in machine_faults(components)]
    for cut in status["cuts"]:
        faults.append(f"{ActiveFault.from_json(cut)} ({suggest('heal')})")
        if "count_text" in cut:
            faults.append(f"  It {cut['count_text']}.")
    faults += [
        f"{entry['name']}: {text}" for entry in components for text in entry.get("faults", ())
    ]
    faults += status["faults"]
    faults += status.get("leftovers", ())
    edits = (edit for entry in components for edit in entry.get("edits", ()))
    faults += describe_edits(edits, Path(status["directory"]))
    if faults:
        print("", *map(printable, faults), sep="\n")
    print(f"\nkubeconfig: {status['kubeconfig']}")
    if "tmux_attach" in status:
        print(printable(f"{ATTACH_LABEL}: {status['tmux_attach']}"))
    for service in sorted({entry.get("dns_service") or DNS_SERVICE for entry in components}):
        if service != DNS_SERVICE:
            instead = "" if service.startswith(DNS_SERVICE) else f", which replaced {DNS_SERVICE}"
            print(f"cluster DNS: Service {service}{instead}")
    services = _external_services(components, topology)
    routers = router_lines(entry for entry in components if "as" in entry)
    network = (*routers, *bgp_lines(components), *_network(topology))
    for line in (*_control_plane(status["controlplane"]), *network, *services, *_lifetime(status)):
        print(printable(line))
    if status.get("open"):
        print("open: all users of the host can connect; to reject them, restart with --no-open")


def _control_plane(entry: ComponentStatus) -> Iterator[str]:
    """Name the kind of control plane; a separately started one reports it only while it runs."""
    if "kind" in entry:
        source = f" from {entry['kubernetes']}" if "kubernetes" in entry else ""
        yield f"control plane: {entry['kind']}, Kubernetes {entry['version']}{source}"


def _network(topology: Topology) -> Iterator[str]:
    """Describe the links of the topology, which the table lacks."""
    if (graph := topology.graph) is not None:
        effect = graph.all_links.describe()
        size = f"{graph.nodes} nodes, {counted(graph.link_count, 'link')}"
        yield f"topology: {size}" + (f"; each link {effect}" if effect else "")
    for link in topology.links:
        yield f"latency between {', '.join(link.ends)}: {link.delay_s * 1000:g} ms each way"
    for segment in topology.segments:
        ports = topology.ports[segment.name]
        settings = Impairment(
            segment.loss, delay_s=segment.delay_s, jitter_s=segment.jitter_s, rate=segment.rate
        )
        mtus = {f"has MTU {port.interface.mtu}" for port in ports if port.interface.mtu != MTU}
        if text := ", ".join(filter(None, (settings.describe(), *mtus))):
            yield f"the link of {', '.join(port.machine.name for port in ports)} {text}"


def _external_services(components: Sequence[ComponentStatus], topology: Topology) -> Iterator[str]:
    """How programs on the host reach Services at nodes' and load balancers' addresses."""
    balanced: set[tuple[str, str, int]] = set()
    owners = {format_ip(ip): owner for ip, owner in topology.floating}
    served = {
        each["service"]
        for node in components
        for each in node.get("external_services", ())
        if each.get("ip") and each["is_served"]
    }
    for node in components:
        for each in node.get("external_services", ()):
            ip = each.get("ip") or (node["ip6"] if each.get("version") == 6 else node["ip"])
            at = (each["protocol"], ip, each["port"])
            # A load balancer's traffic enters at its owner; with BGP, at any node that serves it.
            is_usable = each["is_served"] or each["service"] not in served
            is_entry = owners[ip] == node["name"] if ip in owners else is_usable
            if each["real_port"] and is_entry and at not in balanced:
                if each.get("ip"):
                    balanced.add(at)
                schemes = {80: "http://", 443: "https://"}
                scheme = schemes.get(each["port"], "") if each["protocol"] == "tcp" else ""
                where = f"{scheme}{node['underlay']}:{each['real_port']}"
                yield f"Service {each['service']} at {join_host_port(ip, each['port'])}: {where}"


def _lifetime(status: ClusterStatus) -> Iterator[str]:
    """When the cluster will stop by itself (``--ttl``, ``--with-parent``)."""
    if deadline := status.get("ends_at"):
        ends_at = datetime.datetime.fromisoformat(deadline)
        left = human_duration((ends_at - datetime.datetime.now(datetime.UTC)).total_seconds())
        yield f"stops at: {ends_at.astimezone():%Y-%m-%d %H:%M:%S}, in {left}"
    if status.get("ends_with_pid"):
        yield f"stops with: process {status['ends_with_pid']}"
