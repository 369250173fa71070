"""The parameters and results of a node's control methods, as they are on the wire."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, NamedTuple, NotRequired, TypedDict, final

if TYPE_CHECKING:
    from podwire.emulator.host.file_access import FileAccess
    from podwire.emulator.net.steps import ChosenRoute, Header, Hop, MatchedRule


class NodeStatus(TypedDict):
    """What a node reports about itself; its pod network may add fields (``node_status``)."""

    name: str
    # The name of its Node object; "" for a machine that has none.
    node_name: str
    ip: str
    # Only with IPv6, because ``podwire status -o json`` prints the status of a separate node.
    ip6: NotRequired[str]
    # Its entry in the topology.
    machine: dict[str, object]
    underlay: str
    vxlan_port: int
    carrier_port: int
    kubelet_port: int
    etcd_endpoints: list[str]
    network: str
    pid: int
    ready: bool
    # The daemons that are not ready yet.
    waiting_for: list[str]
    counters: dict[str, int | str]
    drops: dict[str, int]
    peers: list[str]
    faults: list[str]
    dns_service: str
    external_services: list[dict[str, object]]
    network_status: dict[str, object]


class NodeAddress(NamedTuple):
    """A node's emulated address, and the host address and ports that carry its packets."""

    name: str
    ip: int
    host: str
    vxlan_port: int
    carrier_port: int
    ip6: str = ""


class Namespace(TypedDict):
    """A network namespace."""

    name: str
    addresses: list[str]
    devices: list[str]
    # The devices that are administratively down.
    down: list[str]


class ExecInput(TypedDict, total=False):
    """One message to a running command; exactly one key is set."""

    # Empty bytes close the input.
    stdin: bytes
    # Only "INT".
    signal: str
    # The response to ``edit``: the saved text, or None.
    edited: bytes | None


@final
class Output(TypedDict):
    """A command's output on descriptor 1 or 2."""

    fd: int
    data: bytes


@final
class InputTaken(TypedDict):
    """The command has read a chunk of input of this length."""

    taken: int


@final
class InputWanted(TypedDict):
    """The command has begun to read its input; sent only with ``input_on_demand``."""

    wants_input: bool


@final
class Prompt(TypedDict):
    """A shell waits for a line."""

    prompt: str


@final
class EditRequest(TypedDict):
    """A request to open the file ``edit`` in an editor; ``data`` is None if the file is new."""

    edit: str
    program: str
    data: bytes | None


@final
class Exit(TypedDict):
    """The last message of a command."""

    exit: int


ExecOutput = Output | InputTaken | InputWanted | Prompt | EditRequest | Exit


class CaptureChunk(TypedDict):
    """A part of a pcapng file; only the first one, the file's header, has the optional fields."""

    data: bytes
    packets: int
    # The total of frames that were lost because the caller was slow.
    dropped: int
    # The device was removed; no chunk follows.
    gone: bool
    # A description of the interface.
    listening: NotRequired[str]
    # The UDP ports of the namespace's VXLAN devices.
    vtep_ports: NotRequired[list[int]]
    # Only of a NIC: the emulated port whose packets it sends as real VXLAN.
    vxlan_port: NotRequired[int]


class PlannedProbe(TypedDict):
    """A packet to trace, with the random identifiers by which all nodes recognize it."""

    # "tcp", "udp" or "icmp".
    kind: str
    src: str
    dst: str
    port: int
    # The identifiers, such as a sequence number and a part of the payload; see ``TraceFilter``.
    number: int
    ident: int
    token: bytes
    description: str


class ProbeOutcome(TypedDict):
    """The result of a probe; an ICMP error or a RST counts as ``answered``."""

    ok: bool
    text: str
    answered: bool
    # None unless an answer was timed.
    round_trip_s: float | None
    # "refused", "not-sent", "no-records" for a DNS response without any, or "" for other results.
    failure: str


class LookupOutcome(TypedDict):
    """The result of a pod's resolver; see ``Lookup``.

    ``question`` is the complete name that has the addresses, or the first one that was tried.
    """

    source: Literal["hosts", "dns"]
    addresses: list[str]
    aliases: list[str]
    error: str
    servers: list[str]
    search: list[str]
    question: str
    duration_s: float
    # The IP versions in which the name has addresses, in the order in which programs try them.
    versions: list[int]
    # Whether the resolver has used TCP, because of ``use-vc`` or a truncated response.
    is_tcp: bool


class RequestOutcome(TypedDict):
    """The result of an HTTP request; ``status`` is 0 without a response."""

    # "ok", "refused", "timeout", "tls-error", or "http-error", which includes a status from 500 on.
    result: str
    text: str
    status: int
    # Of a failed handshake: OpenSSL's reason code, and why it distrusts the certificate; else "".
    tls_reason: str
    verify_message: str
    # The header Location, the start of the body, and the certificate's names; empty on a failure.
    location: str
    body: str
    certificate_names: list[str]


# A scheme, a host and a path.
Url = tuple[str, str, str]


class Backend(TypedDict):
    """The servers among which an Ingress controller chooses, and what it requests of them."""

    upstream: str
    servers: list[tuple[str, int]]
    url: Url
    # How long it waits for a connection before it tries the next server.
    connect_s: float


class Backends(TypedDict):
    """The pod of an Ingress controller, and its backend for each URL that has one."""

    namespace: str
    pod: str
    addresses: list[str]
    backends: list[Backend | None]


class Step(TypedDict):
    """One event of a traced packet; see ``TraceStep``."""

    at: float
    node: str
    netns: str
    stage: str
    detail: str
    packet: str
    ttl: int
    # sent, transmit, receive, queue, conntrack, rule, dnat, snat, ip-rule, route, neigh, fdb,
    # encap, decap, deliver or drop.
    event: str
    # "request", "reply", or "error" for an ICMP error.
    direction: str
    # The probe's own header after the step, also while it is in a tunnel.
    header: Header
    # The tunnel's header.
    outer: Header | None
    # The packet that an ICMP error is about.
    quoted: Header | None
    # The device that acts or is chosen; for rules and most drops, the one it arrived on.
    device: str
    # The ``DropReason`` of a drop.
    reason: str
    # The neighbour or the far end of a tunnel, and the MAC address that was looked up or found.
    next_hop: str
    mac: str
    # The MTU that a dropped packet exceeds.
    mtu: int
    # The rule that matched, or that dropped the packet.
    rule: MatchedRule | None
    route: ChosenRoute | None
    # The device on which the packet arrived; "" for one that was sent here.
    in_device: str
    # All live next hops of a multipath route; ``route`` has the one that the flow's hash chose.
    next_hops: list[Hop]
    # The ``DropOrigin`` of a drop, or of the silence of a neighbor; otherwise "".
    origin: str
    # The description of the fault that loses the packet, or a daemon's note on the route.
    note: str
    # The MTU of the device that dropped the packet without an ICMP error.
    link_mtu: int
    # Whether a bridge sent the frame to all of its ports; ``device`` is the port of its addressee,
    # or the bridge if that is not on this machine.
    floods: bool
    # Whether this is such a frame's copy for another port.
    is_copy: bool


class PodReport(TypedDict):
    """The addresses of a machine that faults apply to; see ``fault_state.Report``."""

    name: str
    version: float
    # Address, pod, and the kind, name and namespace of each matching target.
    members: list[tuple[str, str, list[tuple[str, str, str]]]]
    # ``Machine.to_json()``.
    machine: dict[str, object] | None


class SenderNotice(TypedDict):
    """Names the pod whose packets arrive at the node ``to`` with another source, or "" for none."""

    to: str
    protocol: int
    source: tuple[str, int]
    destination: tuple[str, int]
    sender: str


class FaultMessage(TypedDict, total=False):
    """The list of all faults (``faults.to_json``) with its version, reports, or both."""

    version: float
    faults: list[dict[str, object]]
    reports: list[PodReport]
    # The same faults follow in a second message, with the reports that this one causes.
    preliminary: bool
    # It is alone in its message.
    notice: SenderNotice


ContainerState = Literal["running", "frozen", "exited"]


class FollowedContainer(TypedDict):
    """Names a container; ``pod`` is ``NAMESPACE/NAME``.

    With a ``uid``, a later pod of the same name counts as its deletion.  ``container`` is empty for
    the first one.  With a ``rule``, only the runs that belong to that ``ImageRule`` count.
    """

    pod: str
    uid: str
    container: str
    rule: str


# The path, source, ``is_read_only`` and ``working_dir`` of a ``Mount``.
MountFields = tuple[str, str, bool, str]


class ContainerEnvironment(TypedDict):
    """What a container provides to a program that runs outside the node."""

    hostname: str
    variables: dict[str, str]
    # The files of its service account by name, and its resolv.conf and hosts file by path.
    account: dict[str, str]
    resolver_files: dict[str, str]
    # The fields of a ``Mount`` for the root and each volume, if the program replaces an image.
    mounts: list[MountFields]
    # It arrives as a list of its fields.
    access: FileAccess


class ContainerReport(TypedDict):
    """The state of a container; ``container`` identifies its run, and is "" between runs."""

    state: ContainerState
    container: str
    # How often the run has received SIGTERM.
    signals: int
    # Only in a run's first report.
    environment: NotRequired[ContainerEnvironment]


class TcpEnd(TypedDict):
    """A connected socket; ``key`` is its address and port, and those of its peer.

    Here and in translations, IPv4 addresses are numbers and IPv6 addresses are text.
    """

    netns: str
    key: list[int | str]
    # Whether the socket belongs to each side of the link fault that ``tcp_ends`` was given.
    is_near: bool
    is_far: bool
    # Its connection has been reset silently.
    is_blackholed: bool
    # It waits for the last ACK of the handshake, which its client may consider complete.
    is_half_open: bool


class TcpEnds(TypedDict):
    """A node's sockets, and the original and reply tuples of the connections that it translates."""

    ends: list[TcpEnd]
    translations: list[list[list[int | str]]]
