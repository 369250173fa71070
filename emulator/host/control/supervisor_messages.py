"""The status document of a cluster, as a supervisor sends and ``podwire status -o json`` prints it.

Users read this document, and it has a field only where that applies.  For example, components that
were started separately lack those that only a supervisor knows.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Literal, NotRequired, TypedDict

from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Session


# A router's AS number; the key is a keyword of Python.
_AsNumber = TypedDict("_AsNumber", {"as": int}, total=False)

# The advice for a component whose files were removed with its demo.
AFTER_DEMO: Final = "The demo cannot resume; stop any nodes that you added, and remove the cluster"
# How the fault of a node begins until the user has installed the pod network.
AWAITS_NETWORK: Final = "NotReady until you install"

OutageState = Literal["stopped", "failed", "killed", "frozen", "disconnected"]


class Outage(TypedDict):
    """Why a program or a separately started component fails, other than by an injected fault."""

    state: OutageState
    # What follows the component's name in a sentence: "is stopped".
    problem: str
    # What to do, and the shell command that does it, if one is known.
    advice: str
    command: str
    # The command for a Compose service whose container no longer exists.
    recreate: NotRequired[str]
    # The Node object that remains of a node without a process.
    node_name: NotRequired[str]
    # Whether it is a replica of a Compose service, which scaling down stops and removes.
    is_replica: NotRequired[bool]


class Edit(TypedDict):
    """A change of a file that a separately started component has not applied."""

    # "cluster file" or "network file", and its path.
    kind: str
    file: str
    # Why the file cannot be used, or "".
    error: str
    # What else the user should know before applying it, or "".
    note: str


class ProgramStatus(TypedDict):
    """A program of the real control plane, such as kube-scheduler."""

    name: str
    # It is 0 until a program that has exited is restarted.
    pid: int
    restarts: int
    last_exit: str
    # Its exits since it last ran long enough to count as stable.
    recent_exits: int
    # Only while it lasts.
    outage: NotRequired[Outage]


class ComponentStatus(_AsNumber, total=False):
    """etcd, the control plane, a node, client or router; a node's pod network may add fields."""

    name: str
    ip: str
    # Only in a cluster with IPv6, and not for etcd.
    ip6: str
    # Its address on the host.
    underlay: str

    # The process; an external etcd has none.
    pid: int
    ready: bool
    restarts: int
    last_exit: str
    # The kind of injected fault that has stopped it, or "".
    fault: str
    # The length of its pauses: ``podwire slow``.
    pause_s: float
    # Only without a supervisor, and only while it lasts.
    outage: Outage
    edits: list[Edit]

    # Only in a cluster on many machines: the machine that runs it.  If that is another one, ``pid``
    # is 0, and ``remote_pid`` is its process there.
    machine: str
    remote_pid: int
    # Only while that machine is lost: "machine c has not responded for 12 s".
    lost: str

    # etcd, and the values of etcdctl's flags, if they are needed.
    endpoints: list[str]
    user: str
    cacert: str
    cert: str
    key: str
    # The control plane.  ``kind`` is "built-in" or "real", and ``version`` such as "1.34.3".  A
    # real one has the directory of its programs in ``kubernetes``.
    server: str
    emulated_server: str  # the URL for pods and nodes
    kind: str
    version: str
    kubernetes: str
    programs: list[ProgramStatus]
    # Nodes, clients and routers.  ``node_name`` is "" for a machine that is not a Kubernetes node.
    node_name: str
    zone: str
    control: str
    vxlan_port: int
    carrier_port: int
    kubelet_port: int
    # Only in a cluster with racks or links.  ``addresses`` have their prefix lengths.
    rack: str
    addresses: list[str]
    # Routers.  ``bird_ctl`` is BIRD's control socket, "" with ``bgp: false``.
    role: str
    bird_ctl: str

    # Added by the health check of ``podwire status``; see ``NodeStatus``.
    responding: bool
    faults: list[str]
    dns_service: str
    external_services: list[dict[str, Any]]
    network_status: dict[str, Any]
    bgp_sessions: list[Session]


class SupervisorStatus(TypedDict):
    """The supervisor's process."""

    pid: int
    # The address of its control socket.
    control: str
    # Only if a fault was ever injected: the seconds since the last one ended; 0 during one.
    last_fault_s: NotRequired[float]


class MachineStatus(TypedDict):
    """A real machine of a cluster on many machines, as seen from the one that was asked."""

    name: str
    # The HOST:PORT at which it may accept links; "" if it accepts none.
    address: str
    release: str
    # The number of its nodes, and of those that are ready.
    nodes: int
    nodes_ready: int
    # The control socket of its supervisor.
    control: str
    # "local", "direct", "relayed" (through the first machine), or "down".
    route: str
    silent_s: float
    round_trip_s: float | None
    # Datagrams for it that the interconnect dropped, by reason.
    drops: dict[str, int]
    # "machine c has not responded for 12 s", or "".
    lost: str
    # Why some of its nodes or servers cannot be reached from here, or "".
    problem: str


class ClusterStatus(TypedDict):
    """A cluster and its components."""

    name: str
    up: bool
    directory: str
    kubeconfig: str
    network: str
    # The IPv4 ranges, which are empty with the family "ipv6".
    pod_cidr: str
    service_cidr: str
    # Only in a cluster with IPv6.
    ip_family: NotRequired[str]
    primary_family: NotRequired[str]
    pod_cidr6: NotRequired[str]
    service_cidr6: NotRequired[str]
    # Such as "8000-8999"; only if it is not Kubernetes' default.
    node_port_range: NotRequired[str]
    # Only if all users of the host may use the cluster's ports.
    open: NotRequired[bool]
    # Only with a supervisor: the time without a heartbeat after which a node becomes NotReady.
    not_ready_after_s: NotRequired[float]
    # About settings that may not do what the user expects; only if there are any.
    warnings: NotRequired[list[str]]
    # None if the components were started separately.
    supervisor: SupervisorStatus | None
    # Not in virtual time.
    ends_at: NotRequired[str | None]
    ends_with_pid: NotRequired[int | None]
    etcd: ComponentStatus
    controlplane: ComponentStatus
    nodes: list[ComponentStatus]
    clients: list[ComponentStatus]
    routers: list[ComponentStatus]
    # Only in a cluster on many machines: this machine's name, and all machines, from the first.
    machine: NotRequired[str]
    machines: NotRequired[list[MachineStatus]]
    # ``Topology.to_json()``, and its links.
    topology: dict[str, Any]
    links: list[dict[str, Any]]
    # The Unix time at which each active fault was injected, by its description; only with faults.
    fault_times: NotRequired[dict[str, float]]
    # Only without a supervisor, after an outage: the seconds since the last one; 0 during one.
    last_outage_s: NotRequired[float]

    # Added by ``podwire status``: problems of the host, and the injected faults.
    faults: NotRequired[list[str]]
    cuts: NotRequired[list[dict[str, Any]]]
    # Also added by it: what attached tests have left that are no longer running.
    leftovers: NotRequired[list[str]]
    # Also added by it: the shell command that attaches to the session of ``podwire demo --tmux``.
    tmux_attach: NotRequired[str]
    # Separately started nodes that were stopped, until their Node objects are deleted.
    stopped: NotRequired[list[ComponentStatus]]


def machines_of(status: ClusterStatus) -> list[ComponentStatus]:
    """Return the entries of all machines with an emulated kernel: nodes, clients, then routers."""
    return [*status["nodes"], *status["clients"], *status["routers"]]


def outages_of(status: ClusterStatus) -> dict[str, Outage]:
    """Return the outages of all components, by their names."""
    servers = (status["etcd"], status["controlplane"])
    entries = (*servers, *machines_of(status), *status.get("stopped", ()))
    return {entry["name"]: entry["outage"] for entry in entries if "outage" in entry}


def program_outages_of(controlplane: ComponentStatus) -> dict[str, Outage]:
    """Return the outages of a real control plane's programs, by their names."""
    programs = controlplane.get("programs", ())
    return {program["name"]: program["outage"] for program in programs if "outage" in program}


def has_exited(outage: Outage | None) -> bool:
    """Return whether an outage is one without a process."""
    return outage is not None and outage["state"] in ("stopped", "failed", "killed")


def remedy_of(outage: Outage) -> Remedy:
    """Return the advice for an outage, which ends with its command."""
    return Remedy(outage["advice"], outage["command"])


def replica_remedy(outage: Outage, node: str) -> str:
    """Return the advice for a stopped replica, whose container has most likely been removed."""
    return Remedy(
        "If you scaled the node away, delete its Node object",
        Command("kubectl delete node", (node,)),
        alternatives=[Remedy("if you only stopped its container", outage["command"])],
    )


def describe_outage(name: str, outage: Outage) -> str:
    """Return a component's problem and its remedy, on one line."""
    is_listed_replica = outage.get("is_replica") and "node_name" in outage
    remedy = replica_remedy(outage, outage["node_name"]) if is_listed_replica else remedy_of(outage)
    return f"{name} {outage['problem']}. {remedy}"
