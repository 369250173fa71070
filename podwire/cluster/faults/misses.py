"""Decides whether a fault of a test has had an effect, and explains one that has had none.

A test that partitions node-1 from node-2 passes without testing anything if its pods both run on
node-3.  Such a *miss* fails the test.  But a sound test must still pass, and counting the matched
packets is wrong in both directions:

- A fault can have its effect without touching a packet of the user's: it may cause a detour or a
  failover, or another fault may stop the packets before it.
- It can match packets without any effect: those of an idle connection, or a DNS lookup that went
  through it by chance.

So a fault has missed only if the record rules out every way to an effect, and an incomplete record
never gives a miss.  Everything here is pure.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents import networks
from podwire.cluster.faults.checks import SERVERS
from podwire.cluster.faults.choices import Choices
from podwire.cluster.faults.counts import Ledger
from podwire.cluster.faults.disruptions import has_ended
from podwire.cluster.faults.planner import host_of
from podwire.cluster.faults.traffic import Traffic, link_remedies, listed
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.host.control.fault_tallies import SYSTEM_NAMESPACES
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import controller_of, key_of, parse_time
from podwire.emulator.net.faults import (
    CRASH,
    DNS,
    HANG,
    INCIDENTS,
    MACHINE,
    POD,
    POWEROFF,
    SLOW,
    Impairment,
    Incident,
    LinkFault,
    ProcessFault,
    machines,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.faults.actions import Connection
    from podwire.cluster.faults.disruptions import Pod
    from podwire.cluster.faults.endpoints import Endpoints
    from podwire.cluster.faults.traffic import Path
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault

# A random fault is judged by its expected number of effects, so that chance fails no test.
MIN_EXPECTED: Final = 0.1
# The most that tunnels and encryption add to a packet, and the MTU that links have by default.
MAX_TUNNEL_BYTES: Final = 150
DEFAULT_MTU: Final = 1500
# The pods that a message names.
MAX_PODS: Final = 8
OPT_OUT: Final = "If that is intended, pass may_miss=True."
# The kinds that end connections, so that the loss of a FIN matters.
_CLOSING: Final = frozenset((CRASH, POWEROFF, "reset", "delete_pod", "rollout_restart", "drain"))
_SEND_TRAFFIC: Final = "Send the requests, and await them, while the fault is active"
_LOOKUPS: Final = (
    "Lookups do not count, because chance decides whether they go to a DNS pod that the fault "
    "affects; to test them, name 'dns' or port 53"
)


class MissedFaultError(AssertionError):
    """A fault has had no effect, so the test has not tested what it claims to."""


class Miss(NamedTuple):
    """Why a fault has had no effect, and what to change."""

    reason: str
    remedy: str


# For the kinds that report all their effects in ``Effects.count``.
_UNCOUNTED: Final = {
    CRASH: Miss("it killed no program", "Wait until the pods are running"),
    "reset": Miss(
        "its sides had no established connection",
        "Open the connection first, and name the pods or nodes at its ends",
    ),
    "delete_pod": Miss(
        "all those pods were terminating or gone", "Wait until a replacement exists"
    ),
    "rollout_restart": Miss("the workload has no pods", "Wait until its pods exist"),
    "drain": Miss(
        "it evicted none of the test's pods",
        "Name a node with pods that have a controller, as with serve(kind='Deployment'), and that "
        "no PodDisruptionBudget protects",
    ),
}


@dataclass(eq=False)
class Effects:
    """What happened during one fault; ``kind`` is the name of its method."""

    kind: str
    # The fault as messages name it.
    text: str
    faults: Sequence[Fault] = ()
    # Only for ``mtu`` and ``sysctl``: the machine, and its new MTU.
    node: str = ""
    mtu: int = 0
    # The effects that need no interpretation: broken connections, killed programs, evicted pods,
    # and served code that a freeze held up.
    count: int = 0
    # What the kind knows about the cause of a miss, as sentences.
    remarks: list[str] = field(default_factory=list[str])
    # The link fault or the watch whose tallies in the ledger have the traffic.
    scope: LinkFault | None = None
    ledger: Ledger = field(default_factory=Ledger)
    # In Unix seconds, like the times in the conditions of pods.
    began_at: float = 0
    duration_s: float = 0
    # The kinds of the faults that were active during some of that time.
    others: set[str] = field(default_factory=set[str])
    # The machines, and the keys of the pods, in which the test has started a command.
    commands: set[str] = field(default_factory=set[str])
    # Whether the test has run diagnosis during the fault, which is enough if it has no programs.
    was_diagnosed: bool = False
    # Whether the test has programs of its own, and the keys of the pods with served code.
    has_programs: bool = True
    served: set[str] = field(default_factory=set[str])
    # At the end: the pods that the fault names, or that run on its machines; without either, all.
    pods: Sequence[Pod] = ()
    # Only for ``reset``: the connections that were established.
    connections: Sequence[Connection] = ()
    # At the end too; until they are known, no lookup counts.
    endpoints: Endpoints | None = None

    @property
    def process(self) -> ProcessFault | None:
        """The first fault of a process; the others differ only in their machine."""
        return next((each for each in self.faults if isinstance(each, ProcessFault)), None)

    @property
    def machines(self) -> list[str]:
        """The machines that fail as a whole."""
        processes = (each for each in self.faults if isinstance(each, ProcessFault))
        return [each.machine for each in processes if not each.program]


def watch_for(effects: Effects, name: str) -> LinkFault | None:
    """Return the watch that records the traffic during a fault, if it needs one."""
    process = effects.process
    if process is not None and process.pods is not None and process.kind != CRASH:
        return LinkFault((process.pods,), (), Impairment(), process.kind == SLOW, owner=name)
    named = [effects.node] if effects.node else effects.machines
    if named or effects.kind == "incident" or (process is not None and process.program == DNS):
        return LinkFault(machines(*named), (), Impairment(), owner=name)
    return None


def is_of_control_plane(effects: Effects, status: ClusterStatus) -> bool:
    """Return whether a fault is one of a daemon, the API server or etcd, which are never idle."""
    if (process := effects.process) is not None and process.program:
        return process.program not in (POD, DNS)
    links = [each for each in effects.faults if isinstance(each, LinkFault)]
    named = [target.name for each in links if not each.involves_pods for target in each.targets]
    servers = {*SERVERS, *(host_of(status, name) for name in SERVERS)}
    return not servers.isdisjoint((*named, *effects.machines))


def describe_miss(effects: Effects, status: ClusterStatus) -> str:
    """Return the message about a fault without effect, or "" if it may have had one."""
    if effects.count or is_of_control_plane(effects, status):
        return ""
    if effects.was_diagnosed and not effects.has_programs:
        return ""
    miss: Miss | None
    if effects.scope is None:
        miss = _UNCOUNTED[effects.kind]
        paths = _describe_connections(effects) or _describe_placement(effects.pods)
    else:
        traffic = Traffic(effects.scope, effects.ledger, status)
        miss, paths = _Case(effects, traffic, status).miss(), traffic.describe()
    if miss is None:
        return ""
    heading = f"the fault '{effects.text}' had no effect: {miss.reason}."
    return "\n".join((heading, *paths, *effects.remarks, f"{miss.remedy}.", OPT_OUT))


def _describe_connections(effects: Effects) -> list[str]:
    """Return the lines that name the established connections of the test's pods."""
    names = {
        each["ip"]: f"pod {key_of(pod)} on {pod['spec']['nodeName']}"
        for pod in effects.pods
        if is_users(key_of(pod)) and not (has_ended(pod) or pod["spec"].get("hostNetwork"))
        for each in dig(pod, "status", "podIPs") or ()
    }
    texts = [
        f"{names.get(client, client)} → {names.get(server, server)} (TCP port {port})"
        for client, server, port in effects.connections
        if client in names or server in names
    ]
    return (
        ["The test's pods have these connections:", *listed(texts, "connection")] if texts else []
    )


def _describe_placement(pods: Sequence[Pod]) -> list[str]:
    """Return the lines that say where the test's pods run."""
    lines = [
        f"  pod {key_of(pod)} on {pod['spec'].get('nodeName') or 'no node'}"
        + ("" if controller_of(pod) else ", without a controller")
        for pod in pods
        if is_users(key_of(pod)) and not has_ended(pod)
    ]
    if len(lines) > MAX_PODS:
        lines[MAX_PODS:] = [f"  and {counted(len(lines) - MAX_PODS, 'more pod')}"]
    return ["The test's pods are:", *lines] if lines else []


def is_users(pod: str) -> bool:
    """Return whether the key of a pod is outside the cluster's own namespaces."""
    return bool(pod) and pod.partition("/")[0] not in SYSTEM_NAMESPACES


class _Case:
    """The verdict on a fault whose effect depends on the traffic; None means an effect."""

    def __init__(self, effects: Effects, traffic: Traffic, status: ClusterStatus) -> None:
        self._effects = effects
        self._traffic = traffic
        self._status = status
        self._fault = traffic.fault
        self._choices = Choices(traffic, effects.endpoints, status)
        # The paths that count, and with them those that kube-proxy could have chosen instead.
        self._paths = self._choices.taken
        self._possible_paths = [*self._paths, *self._choices.alternatives]
        self._pods = [each for each in effects.pods if not has_ended(each)]
        # The cluster's own packets count if the test has no programs, or has a pod on its node's
        # network, whose sockets can look like those of daemons.
        self._counts_cluster = not effects.has_programs or any(
            each["spec"].get("hostNetwork") and is_users(key_of(each)) for each in self._pods
        )

    def miss(self) -> Miss | None:
        effects, process = self._effects, self._effects.process
        if not self._traffic.is_known(restarted=effects.machines):
            return None
        if process is not None and process.program:
            return self._of_dns() if process.program == DNS else self._of_pods(process)
        if process is not None:
            return self._of_machines(process)
        if effects.node:
            return self._of_setting()
        first = effects.faults[0]
        return self._of_incident(first) if isinstance(first, Incident) else self._of_link()

    def _missed(self, reason: str, remedy: str) -> Miss:
        """Return a miss; if the test has sent nothing at all, the remedy is to send something."""
        return Miss(reason, self._explained(remedy) if self._traffic.paths else _SEND_TRAFFIC)

    def _explained(self, remedy: str) -> str:
        return f"{remedy}.\n{_LOOKUPS}" if self._choices.has_ignored_lookups else remedy

    def _of_link(self) -> Miss | None:
        """Evaluate a link fault by the packets that it has matched, and by its indirect effects."""
        effects, fault, impairment = self._effects, self._fault, self._fault.impairment
        count = effects.ledger.count(fault)
        lookups = effects.ledger.lookups(fault)
        # ``Choices`` has kept the lookups among the paths only if they count.
        ignored = 0 if any(each.is_dns for each in self._paths) else lookups
        packets = (count.packets or 0) - ignored
        is_noticeable = not packets or impairment.chance >= MIN_EXPECTED
        # A test without programs is about the cluster's own traffic.
        if not effects.has_programs and is_noticeable and self._carries_cluster_traffic():
            return None
        if self._has_failed_probes() or self._has_isolated_pods():
            return None
        is_active = lookups > ignored or self._has_matched_activity(packets)
        if not is_active:
            packets = 0
        if self._counts_cluster:
            packets += count.cluster_packets or 0
        miss = self._of_matched(packets)
        if packets and miss is None:
            return None
        # Few or no packets may be the effect itself, if the traffic has avoided the link.
        if self._may_have_diverted_traffic(has_matched=is_active):
            return None
        if is_active:
            return miss
        remedies = link_remedies(fault, self._traffic.main_paths)
        remedy = next(remedies, "Name the pods or nodes of one of those paths")
        if ignored:
            idle = " and the packets of idle connections" * (count.packets != ignored)
            return self._missed(f"it matched only DNS lookups{idle}", remedy)
        if count.packets:
            return self._missed("it matched only the packets of idle connections", remedy)
        return self._missed("it matched none of the test's packets", remedy)

    def _has_matched_activity(self, packets: int) -> bool:
        """Return whether the matched packets are more than the upkeep of idle connections."""
        ledger = self._effects.ledger
        return bool(packets) and (
            ledger.has_activity(self._fault)
            # A fault in one direction can match only the ACKs of a transfer.
            or any(map(self._is_between_sides, self._paths))
            or (bool(self._paths) and ledger.has_stranded(self._fault))
            or not _CLOSING.isdisjoint(self._effects.others)
        )

    def _of_matched(self, packets: int) -> Miss | None:
        """Decide whether the settings do anything to the packets that the fault has matched."""
        impairment = self._fault.impairment
        largest = max((each["largest"] for each in self._traffic.tallies), default=0)
        expected = round(packets * impairment.chance, 9)
        if expected >= MIN_EXPECTED or 0 < impairment.mtu < largest:
            return None
        if self._has_dropped_large_cluster_packets() and self._counts_cluster:
            return None
        matched = f"it matched {counted(packets, 'packet')}"
        if impairment.mtu and not impairment.chance:
            reason = f"{matched}, but the longest had only {largest} bytes"
            return Miss(reason, "Lower mtu=, or send more data at a time")
        return Miss(
            f"{matched}, and was expected to affect only {expected:.2g} of them",
            "The settings are percentages, so half of the packets is 50: raise them, or send more",
        )

    def _has_dropped_large_cluster_packets(self) -> bool:
        mtu = self._fault.impairment.mtu
        return any(0 < mtu < each["cluster_largest"] for each in self._traffic.tallies)

    def _carries_cluster_traffic(self) -> bool:
        """Return whether a link has periodic traffic, which may be uncounted or not yet due."""
        if self._fault.involves_pods:
            return not self._fault.far and self._has_probes()
        network = self._status.get("network", "")
        is_passive = network in networks.NAMES and networks.find(network).is_passive
        return not self._fault.far or not is_passive or bool(self._status["routers"])

    def _may_have_diverted_traffic(self, *, has_matched: bool) -> bool:
        """Return whether traffic may have passed the link if there were no faults."""
        paths, impairment = self._paths, self._fault.impairment
        if has_matched:
            # The probes of such a network detect a small MTU before the user's packets do.
            is_adaptive = self._status.get("network") not in networks.WITHOUT_RELAYS
            return is_adaptive and self._has_dropped_large_cluster_packets()
        if self._may_lack_addresses() or any(map(self._traffic.lacks_backend, paths)):
            return True
        has_loss = bool(impairment.loss or impairment.mtu)
        if impairment.chance or impairment.mtu < self._largest_sent() + MAX_TUNNEL_BYTES:
            paths = self._possible_paths
        return any(
            self._is_between_sides(each) or (has_loss and self._traffic.is_relayed(each))
            for each in paths
        )

    def _largest_sent(self) -> int:
        return max((each["largest_sent"] for each in self._traffic.tallies), default=0)

    def _may_lack_addresses(self) -> bool:
        """Return whether another fault may have kept the programs from resolving their names."""
        paths = self._traffic.paths
        return bool(self._effects.others and paths) and all(each.is_dns for each in paths)

    def _is_between_sides(self, path: Path) -> bool:
        """Return whether a flow fits the sides, the direction and the port of the fault."""
        flow = path.flow
        if self._fault.impairment.port not in (0, flow["port"], flow["dialed_port"]):
            return False
        if flow["protocol"] != "UDP" or path.is_dns:
            return path.forward or path.backward
        return path.forward or (path.backward and (flow["is_reply"] or bool(self._effects.others)))

    def _has_probes(self) -> bool:
        containers = (each for pod in self._pods for each in pod["spec"]["containers"])
        return any(name.endswith("Probe") for each in containers for name in each)

    def _has_failed_probes(self) -> bool:
        """Return whether the fault may have made its pods unready, or restarted them."""
        fault = self._fault
        has_machine = any(each.kind == MACHINE for each in fault.targets)
        if not fault.involves_pods or (fault.far and not has_machine) or not self._has_probes():
            return False
        return any(
            each["status"] != "True"
            or parse_time(each.get("lastTransitionTime")) > self._effects.began_at
            for pod in self._pods
            for each in dig(pod, "status", "conditions") or ()
            if each["type"] == "Ready"
        )

    def _hosted(self) -> set[str]:
        """Return the keys of the pods that were on the fault's machines."""
        addresses = self._effects.ledger.addresses.values()
        found = {pod for name, pod in addresses if pod and name in self._traffic.named}
        return found | {*map(key_of, self._pods)}

    def _has_isolated_pods(self) -> bool:
        """Return whether a link fault may have made a node with pods ``NotReady``."""
        fault = self._fault
        has_loss = bool(fault.impairment.loss or fault.impairment.mtu)
        return has_loss and not fault.far and not fault.involves_pods and self._may_be_not_ready()

    def _may_be_not_ready(self) -> bool:
        """Return whether the fault's nodes may have lost pods that matter to the test."""
        # The last heartbeat can be well before the fault.
        is_long = self._effects.duration_s >= self._status.get("not_ready_after_s", 0) / 2
        hosted = self._hosted()
        uses_dns = any(each.is_dns for each in self._paths)
        return is_long and (any(map(is_users, hosted)) or (bool(hosted) and uses_dns))

    def _has_held_up(self, pods: set[str]) -> bool:
        """Return whether a freeze of these pods may have held up work that needed no new packet."""
        idle = {
            key: has for each in self._traffic.tallies for key, has in each["idle_pods"].items()
        }
        # Only served code reveals whether it is about to write to an open connection.
        return any(
            key not in idle
            or key in self._effects.commands
            or (idle[key] and key not in self._effects.served)
            for key in pods
        )

    def _may_be_hidden(self) -> bool:
        """Return whether traffic may have been meant for another server than it shows."""
        return self._may_lack_addresses() or any(
            self._traffic.lacks_backend(each) or each.is_opaque for each in self._paths
        )

    def _of_pods(self, process: ProcessFault) -> Miss | None:
        """Evaluate a freeze or slowdown of pods by whether a request or work has reached them."""
        if self._counts_cluster and (not self._traffic.paths or self._has_probes()):
            return None
        is_reached = any(map(self._is_between_sides, self._possible_paths))
        if is_reached or self._may_be_hidden() or self._has_failed_probes():
            return None
        remedy = "Name the pod of one of those paths; a pooled connection stays with one replica"
        if process.kind == SLOW:
            return self._missed("its pods sent none of the test's packets", remedy)
        if self._has_held_up({*map(key_of, self._pods)}):
            return None
        return self._missed("its pods had no work, and received no request", remedy)

    def _of_dns(self) -> Miss | None:
        if any(each.is_dns for each in self._traffic.paths):
            return None
        if not self._effects.has_programs and not self._traffic.paths:
            return None
        return self._missed(
            "no name was looked up",
            "Pooled connections and cached names need no lookup: use a new client in the block",
        )

    def _uses_machines(self) -> bool:
        """Return whether the test's traffic or commands may have needed the fault's machines."""
        named = self._traffic.named
        if self._counts_cluster or not named.isdisjoint(self._effects.commands):
            return True
        return self._may_be_hidden() or any(
            not named.isdisjoint(each.machines) or self._traffic.is_relayed(each)
            for each in self._possible_paths
        )

    def _of_machines(self, process: ProcessFault) -> Miss | None:
        """Evaluate a fault of whole machines by the test's traffic and pods that use them."""
        if self._uses_machines() or (process.kind != SLOW and self._may_be_not_ready()):
            return None
        pods = {*filter(is_users, self._hosted())}
        remedy = "Name a node of one of those paths, or place the pods with node="
        if process.kind in (HANG, SLOW):
            reason = "it held up none of the test's programs and packets"
            return None if self._has_held_up(pods) else self._missed(reason, remedy)
        reason = "it killed none of the test's programs, and stopped none of its packets"
        return (
            None if pods else Miss(reason, self._explained("Name a node that runs the test's pods"))
        )

    def _of_setting(self) -> Miss | None:
        """Evaluate a new MTU or sysctl of a node; an MTU that all packets fit has no effect."""
        effects = self._effects
        if not self._uses_machines():
            remedy = "Name a node of one of those paths, or place the pods with node="
            return self._missed(f"none of the test's packets passed {effects.node}", remedy)
        largest = self._largest_sent()
        fits = largest + MAX_TUNNEL_BYTES <= min(effects.mtu, DEFAULT_MTU)
        if fits and not self._counts_cluster and self._traffic.paths:
            reason = f"the longest of the test's packets had only {largest} bytes"
            return Miss(reason, "Lower the size, or send more data at a time")
        return None

    def _of_incident(self, incident: Incident) -> Miss | None:
        expected = sum(each["incidents"].get(incident.name, 0) for each in self._traffic.tallies)
        if round(expected, 9) >= MIN_EXPECTED:
            return None
        if expected:
            return Miss(
                f"it was expected to occur only {expected:.2g} times",
                "The probability is a percentage, so half is 50: raise it, or send more",
            )
        remedy = f"It affects only {INCIDENTS[incident.name]}"
        return Miss("no packet could trigger it", remedy)
