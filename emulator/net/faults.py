"""Faults as values: what is broken, what packets suffer as a result, and the JSON form.

A ``LinkFault`` impairs the packets between two groups of targets.  A ``ProcessFault`` stops or
slows a machine or one of its programs.  An ``Incident`` gives a node a well-known kernel bug.
``impairments`` is the only function that decides what a packet between two endpoints suffers.
A fault's ``owner`` is the run of ``Cluster.attach`` that has injected it, or "".  Everything here
is pure.
"""

from __future__ import annotations

import math
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Set

# Kinds of targets; the others are the lower-case kinds of workloads, such as "deployment".
MACHINE: Final = "machine"
POD: Final = "pod"
SERVICE: Final = "service"
SELECTOR: Final = "selector"

# Kinds of process faults, named after their subcommands.
CRASH: Final = "crash"
POWEROFF: Final = "poweroff"
HANG: Final = "hang"
SLOW: Final = "slow"
# ``systemctl stop``: like a crash of a daemon, but it ends when the node reboots.
STOP: Final = "stop"
_STATES: Final = {CRASH: "has crashed", POWEROFF: "is powered off", HANG: "hangs"}

# Programs that can fail while their machine keeps running.
KUBE_PROXY: Final = "kube-proxy"
KUBELET: Final = "kubelet"
FLANNELD: Final = "flanneld"
BIRD: Final = "bird"
FELIX: Final = "felix"
# Runs the routing protocol of ``--network FILE.py``.
ROUTED: Final = "routed"
SPEAKER: Final = "speaker"
DNS: Final = "dns"
_DNS_PORT: Final = 53

# Incidents, and the packets that a node with one loses.
DNS_RACE: Final = "dns-race"
SNAT_RACE: Final = "snat-race"
INVALID_RESET: Final = "invalid-reset"
VXLAN_CHECKSUM: Final = "vxlan-checksum"
INCIDENTS: Final = {
    DNS_RACE: "the second of two parallel DNS queries to a Service",
    SNAT_RACE: "the first packet of a connection with source NAT but without --random-fully",
    VXLAN_CHECKSUM: "its own packets to Services through a VXLAN device with checksum offload",
    INVALID_RESET: "connections through Services, which a segment outside the TCP window resets "
    "unless a rule drops INVALID packets",
}
# The machine of an incident that applies to the nodes that are added later.
LATER_NODES: Final = "*"


class Impairment(NamedTuple):
    """What one fault does to packets, in the terms of tc-netem(8); 0 disables a setting.

    ``loss``, ``duplicate``, ``reorder`` and ``corrupt`` are percentages of the packets; reordered
    packets skip the delay and the ``rate``, which is in bits per second.  IP packets longer than
    ``mtu`` are dropped silently.  ``port`` restricts the fault to one TCP or UDP port.  ``reason``
    names the fault in traces, and ``origin`` classifies it there.
    """

    loss: float = 0
    reason: str = ""
    delay_s: float = 0
    jitter_s: float = 0
    rate: int = 0
    duplicate: float = 0
    reorder: float = 0
    corrupt: float = 0
    port: int = 0
    mtu: int = 0
    origin: DropOrigin | None = None

    @property
    def chance(self) -> float:
        """The probability that a packet which fits the MTU is dropped, changed or delayed."""
        is_late = self.delay_s or self.jitter_s
        delayed = 100 if self.rate else 100 - self.reorder if is_late else 0
        percentages = (self.loss, self.duplicate, self.corrupt, delayed)
        return 1 - math.prod(1 - each / 100 for each in percentages)

    def describe(self) -> str:
        """Return the effect as a predicate, such as "is cut"."""
        if self.loss == 100:
            return "is cut"
        delay = f"delays packets by {_ms(self.delay_s)}"
        effects = {
            f"loses {self.loss:g} % of packets": self.loss,
            delay: self.delay_s and not self.jitter_s,
            f"{delay} ± {_ms(self.jitter_s)}": self.jitter_s,
            f"carries {self.rate / 1e6:g} Mbit/s": self.rate,
            f"duplicates {self.duplicate:g} %": self.duplicate,
            f"reorders {self.reorder:g} %": self.reorder,
            f"corrupts {self.corrupt:g} %": self.corrupt,
            f"drops packets larger than {self.mtu} bytes (MTU)": self.mtu,
        }
        return ", ".join(text for text, applies in effects.items() if applies)


_SETTINGS: Final = tuple(name for name in Impairment._fields if name not in ("reason", "origin"))
# Ends the description of an injected fault in a trace.
HEAL_HINT: Final = " (podwire heal)"


@dataclass(frozen=True, slots=True)
class Target:
    """A machine, or the pods that a name or a label selector represents at any moment.

    ``kind`` is ``machine``, ``pod``, ``service``, ``selector`` (``name`` is the label selector), or
    a workload's kind in lower case, such as ``deployment``.
    ``text`` is the user's spelling, which does not count in comparisons.
    """

    kind: str
    name: str
    namespace: str = ""
    text: str = field(default="", compare=False)

    def __str__(self) -> str:
        return self.text or (f"{self.namespace}/{self.name}" if self.namespace else self.name)

    @property
    def argument(self) -> str:
        """An unambiguous spelling for the command line."""
        if self.kind == MACHINE:
            return self.name
        name = self.name if self.kind == SELECTOR else f"{self.kind}/{self.name}"
        return name if self.namespace == "default" else f"{self.namespace}/{name}"


def machines(*names: str) -> tuple[Target, ...]:
    """Return the targets for these machines."""
    return tuple(Target(MACHINE, name) for name in names)


def machine(name: str) -> frozenset[Target]:
    """Return a machine as an endpoint for ``impairments``."""
    return frozenset(machines(name))


DNS_PODS: Final = Target(SELECTOR, "k8s-app=kube-dns", "kube-system", DNS)


@dataclass(frozen=True, slots=True)
class LinkFault:
    """An impairment of the packets between ``near`` and ``far``, or only from ``near`` to ``far``.

    Without ``far``, machines are separated from everything else as a group, and pods individually.
    A cut is an impairment whose ``loss`` is 100.
    """

    near: tuple[Target, ...]
    far: tuple[Target, ...] = ()
    impairment: Impairment = Impairment(loss=100)  # noqa: RUF009 - it is immutable
    one_way: bool = False
    owner: str = field(default="", repr=False, kw_only=True)
    # The sides as sets: one can have a thousand machines.
    _sides: tuple[frozenset[Target], ...] = field(init=False, compare=False, repr=False)
    # The impairment with a reason, which names all of those machines.
    _explained: Impairment = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_sides", (frozenset(self.near), frozenset(self.far)))
        explained = self.impairment
        if not explained.reason:
            reason = f"{self}{HEAL_HINT}"
            explained = explained._replace(reason=reason, origin=DropOrigin.LINK_FAULT)
        object.__setattr__(self, "_explained", explained)

    @property
    def explained_impairment(self) -> Impairment:
        """The impairment with its own reason, or else with this fault as the reason."""
        return self._explained

    @property
    def targets(self) -> tuple[Target, ...]:
        """The targets of both sides."""
        return (*self.near, *self.far)

    @property
    def involves_pods(self) -> bool:
        """True if the fault applies at the interfaces of pods instead of those of machines."""
        return any(target.kind != MACHINE for target in self.targets)

    def affects(self, source: Set[Target], destination: Set[Target]) -> bool:
        """Return whether packets suffer; each endpoint is given as the targets that it matches."""
        return self._leads(source, destination) or (
            not self.one_way and self._leads(destination, source)
        )

    def _leads(self, source: Set[Target], destination: Set[Target]) -> bool:
        near, far = self._sides
        if near.isdisjoint(source):
            return False
        return not far.isdisjoint(destination) if far else near.isdisjoint(destination)

    @property
    def link(self) -> str:
        """Both sides and the direction."""
        near, far = (",".join(map(str, side)) for side in (self.near, self.far))
        return f"{near} {'→' if self.one_way else '↔'} {far or 'all others'}"

    def __str__(self) -> str:
        port = self.impairment.port
        return f"{self.link}{f' (port {port})' if port else ''} {self.impairment.describe()}"


@dataclass(frozen=True, slots=True)
class ProcessFault:
    """A machine or program that has crashed, is powered off, hangs, or is slow by ``delay_s``.

    ``kind`` is ``crash``, ``poweroff``, ``hang`` or ``slow``, or ``stop`` after ``systemctl stop``.
    With ``program`` only that program fails: a daemon on ``machine``, or cluster DNS, which has
    no machine.  With ``pods`` the containers of those pods fail, and ``program`` is ``pod``.
    """

    kind: str
    machine: str = ""
    program: str = ""
    delay_s: float = 0
    pods: Target | None = None
    owner: str = field(default="", repr=False, kw_only=True)

    @property
    def place(self) -> str:
        """The name that ``podwire heal`` takes for this fault."""
        if self.pods is not None:
            return self.pods.argument
        return "/".join(filter(None, (self.machine, self.program)))

    @property
    def keeps_state(self) -> bool:
        """True if the process resumes when it is healed, instead of restarting."""
        return self.kind in (HANG, SLOW)

    def as_link_fault(self) -> LinkFault:
        """Return the fault as its peers see it: packets are lost, or responses are late."""
        origin = DropOrigin.DNS_FAULT if self.program == DNS else DropOrigin.PROCESS_FAULT
        loss = 0 if self.delay_s else 100
        symptom = Impairment(loss, f"{self}{HEAL_HINT}", self.delay_s, origin=origin)
        if self.pods is not None:
            # Their kernel keeps working, so no packet is lost.
            return LinkFault((self.pods,), (), symptom._replace(loss=0), one_way=True)
        if self.program == DNS:
            return LinkFault((DNS_PODS,), (), symptom._replace(port=_DNS_PORT), bool(self.delay_s))
        return LinkFault(machines(self.machine), (), symptom)

    def with_remedy(self) -> str:
        """Return the description, and how to end the fault."""
        cause = "" if self.program else f" (podwire {self.kind})"
        return f"{self}{cause}; '{suggest('heal', self.place)}' restores it"

    def __str__(self) -> str:
        delay = f"with a delay of {_ms(self.delay_s)}"
        if self.pods is not None:
            return f"{self.place} {f'responds {delay}' if self.delay_s else _STATES[self.kind]}"
        if self.program == DNS:
            return f"cluster DNS {f'responds {delay}' if self.delay_s else 'is not responding'}"
        if self.kind == STOP:
            return f"{self.place} is stopped"
        if self.program not in ("", KUBE_PROXY) and self.kind == HANG:
            return f"{self.place} hangs"
        if self.program:
            return f"{self.place} {f'syncs changes {delay}' if self.delay_s else 'is down'}"
        if self.kind == SLOW:
            return f"{self.machine} is slow: it pauses for {self.delay_s:g} s at a time"
        return f"{self.machine} {_STATES[self.kind]}"


@dataclass(frozen=True, slots=True)
class Incident:
    """A well-known kernel bug on the node ``machine``.

    ``name`` is ``dns-race``, ``snat-race``, ``vxlan-checksum`` or ``invalid-reset``.
    ``probability`` is the percentage of the susceptible packets that trigger it.  If ``machine`` is
    ``*``, it applies to all nodes except ``earlier``, those that existed when it was injected.
    """

    name: str
    machine: str
    probability: float = 100
    earlier: tuple[str, ...] = ()
    owner: str = field(default="", repr=False, kw_only=True)

    def affects(self, node: str) -> bool:
        """Return whether a node has this incident."""
        return node not in self.earlier if self.machine == LATER_NODES else node == self.machine

    def __str__(self) -> str:
        who = "every node added later" if self.machine == LATER_NODES else self.machine
        return f"{who} has the incident {self.name} (probability {self.probability:g} %)"


Fault = LinkFault | ProcessFault | Incident


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:g} ms"


def impairments(
    faults: Iterable[LinkFault], source: Set[Target], destination: Set[Target]
) -> tuple[Impairment, ...]:
    """Return everything that a packet from ``source`` to ``destination`` suffers.

    Each endpoint is given as the targets that it matches; an unknown one matches none.  The
    highest loss comes first.
    """
    found = (fault.explained_impairment for fault in faults if fault.affects(source, destination))
    return tuple(sorted(found, key=lambda each: -each.loss))


def machine_links(faults: Iterable[Fault]) -> tuple[LinkFault, ...]:
    """Return the faults that apply at the interfaces of machines."""
    return tuple(each for each in faults if isinstance(each, LinkFault) and not each.involves_pods)


def pod_links(faults: Iterable[Fault]) -> tuple[LinkFault, ...]:
    """Return the faults that apply at the interfaces of pods, including those of cluster DNS."""
    links = (
        each if isinstance(each, LinkFault) else each.as_link_fault()
        for each in faults
        if not isinstance(each, Incident)
    )
    return tuple(link for link in links if link.involves_pods)


def to_json(fault: Fault, pods: Iterable[tuple[str, str]] = ()) -> dict[str, Any]:
    """Return a fault as it is stored, sent to nodes and listed by ``podwire status -o json``.

    ``pods`` are the names and addresses of the pods that it affects now.
    """
    if fault.owner:
        return to_json(replace(fault, owner=""), pods) | {"owner": fault.owner}
    if isinstance(fault, Incident):
        # Readers of the list expect the keys of a link fault in every entry.
        unimpaired = to_json(LinkFault(machines(fault.machine), (), Impairment()))
        if fault.earlier:
            unimpaired["earlier"] = [*fault.earlier]
        return unimpaired | {"incident": fault.name, "probability": fault.probability}
    link = fault if isinstance(fault, LinkFault) else fault.as_link_fault()
    value: dict[str, Any] = {
        "machines": [*map(str, link.near)],
        "others": [*map(str, link.far)],
        "one_way": link.one_way,
        **{name: getattr(link.impairment, name) for name in _SETTINGS},
        "pods": [[*pod] for pod in pods],
        "program": "",
    }
    if isinstance(fault, ProcessFault):
        value |= {"program": fault.program, "kind": fault.kind}
        if fault.pods is not None:
            value["targets"] = [[asdict(fault.pods)], []]
        if fault.program == DNS:
            value["machines"] = [name for name, _ in value["pods"]]
        return value
    if fault.involves_pods:
        value["targets"] = [[*map(asdict, side)] for side in (fault.near, fault.far)]
    if fault.impairment.reason:
        value["reason"] = fault.impairment.reason
    return value


def from_json(values: Any) -> tuple[Fault, ...]:
    """Parse a list of ``to_json`` values, also in the form that releases before 0.3.0 stored.

    Raises UsageError.
    """
    try:
        return tuple(map(_parse, values))
    except (ValueError, TypeError, LookupError, AttributeError) as error:
        raise UsageError(f"invalid list of link faults: {error}") from None


def machine_faults(entries: Iterable[Mapping[str, Any]]) -> list[ProcessFault]:
    """Return the faults of whole machines, from their entries in the status document."""
    return [
        ProcessFault(each.get("fault") or SLOW, each["name"], delay_s=each.get("pause_s") or 0)
        for each in entries
        if each.get("fault") or each.get("pause_s")
    ]


def _parse(value: Mapping[str, Any]) -> Fault:
    if owner := value.get("owner"):
        return replace(_parse({**value, "owner": ""}), owner=str(owner))
    if "incident" in value:
        earlier = tuple(value.get("earlier", ()))
        return Incident(value["incident"], value["machines"][0], value["probability"], earlier)
    program, delay_s = value.get("program", ""), value.get("delay_s", 0)
    if program == POD:
        return ProcessFault(value["kind"], "", POD, delay_s, Target(**value["targets"][0][0]))
    if program or "kind" in value:
        kind = value.get("kind") or (SLOW if delay_s else CRASH)
        return ProcessFault(kind, "" if program == DNS else value["machines"][0], program, delay_s)
    sides = (value["machines"], value["others"])
    if "targets" in value:
        near, far = (tuple(Target(**each) for each in side) for side in value["targets"])
    elif value.get("pods"):
        near, far = (tuple(Target(POD, *key.split("/")[::-1]) for key in side) for side in sides)
    else:
        near, far = (machines(*side) for side in sides)
    settings = {name: value[name] for name in ("reason", *_SETTINGS) if name in value}
    return LinkFault(near, far, Impairment(**{"loss": 100, **settings}), bool(value.get("one_way")))
