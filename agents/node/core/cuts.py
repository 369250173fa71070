"""Links that ``podwire cut`` and ``impair`` have broken, and what follows for one node's wires."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.stack.devices.pod_impairments import PodFaults

# The name of all that is no machine of the cluster: programs on the host, the Internet.
ELSEWHERE: Final = ""
# Programs that can fail alone: one of each node, and the servers of cluster DNS.
KUBE_PROXY: Final = "kube-proxy"
DNS: Final = "dns"
DNS_PORT: Final = 53


@dataclass(frozen=True, slots=True)
class Cut:
    """A bad link between two groups of machines, or of pods; the rest is as in ``Impairment``.

    Without ``others`` these are all machines that are not in ``machines``, and the world outside.
    ``one_way``: only packets from ``machines`` to ``others``.  Pods are called ``namespace/name``,
    and ``pods`` has the address that each had when the link was cut.

    With ``program`` that is what fails, and not the link: kube-proxy on ``machines``, or cluster
    DNS, whose pods these are.  It is slow if there is a delay, and down otherwise.
    """

    machines: tuple[str, ...]
    others: tuple[str, ...] = ()
    loss: float = 100
    one_way: bool = False
    delay_s: float = 0
    jitter_s: float = 0
    rate: int = 0
    duplicate: float = 0
    reorder: float = 0
    corrupt: float = 0
    port: int = 0
    pods: tuple[tuple[str, str], ...] = ()
    program: str = ""

    def affects(self, source: str, target: str) -> bool:
        """True if packets from one machine to another get lost."""
        return self._leads(source, target) or (not self.one_way and self._leads(target, source))

    def _leads(self, source: str, target: str) -> bool:
        if source not in self.machines:
            return False
        return target in self.others if self.others else target not in self.machines

    def names(self, machine: str) -> bool:
        """True if the cut was made with this name."""
        return machine in (*self.machines, *self.others, self.program, self.place)

    @property
    def place(self) -> str:
        """The failing program, with its node if it has one."""
        return f"{self.machines[0]}/{KUBE_PROXY}" if self.program == KUBE_PROXY else self.program

    @property
    def link(self) -> str:
        """Both ends, and the direction."""
        arrow = "→" if self.one_way else "↔"
        return f"{','.join(self.machines)} {arrow} {','.join(self.others) or 'all others'}"

    def __str__(self) -> str:
        if self.program == KUBE_PROXY:
            late = f"syncs changes with a {_ms(self.delay_s)} delay"
            return f"{self.place} {late if self.delay_s else 'is down'}"
        if self.program:
            late = f"responds with a {_ms(self.delay_s)} delay"
            return f"cluster DNS {late if self.delay_s else 'is not responding'}"
        link = f"{self.link} (port {self.port})" if self.port else self.link
        if self.loss == 100:
            return f"{link} is cut"
        told = {
            f"loses {self.loss:g} % of packets": self.loss,
            f"delays packets by {_ms(self.delay_s)}": self.delay_s and not self.jitter_s,
            f"delays packets by {_ms(self.delay_s)} ± {_ms(self.jitter_s)}": self.jitter_s,
            f"carries {self.rate / 1e6:g} Mbit/s": self.rate,
            f"duplicates {self.duplicate:g} %": self.duplicate,
            f"reorders {self.reorder:g} %": self.reorder,
            f"corrupts {self.corrupt:g} %": self.corrupt,
        }
        return f"{link} {', '.join(text for text, is_so in told.items() if is_so)}"

    @property
    def impairment(self) -> Impairment:
        """What packets suffer, with the reason that traces show."""
        return Impairment(
            loss=self.loss,
            reason=f"{self} (podwire heal)",
            delay_s=self.delay_s,
            jitter_s=self.jitter_s,
            rate=self.rate,
            duplicate=self.duplicate,
            reorder=self.reorder,
            corrupt=self.corrupt,
            port=self.port,
        )


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:g} ms"


def parse_cuts(text: str) -> tuple[Cut, ...]:
    """Parse the text of ``format_cuts``; raises UsageError."""
    try:
        return tuple(_parse(value) for value in json.loads(text))
    except (ValueError, TypeError, KeyError) as error:
        raise UsageError(f"invalid list of link faults: {error}") from None


def _parse(value: Mapping[str, Any]) -> Cut:
    lists = {
        "machines": tuple(value["machines"]),
        "others": tuple(value["others"]),
        "pods": tuple((name, ip) for name, ip in value.get("pods") or ()),
    }
    return Cut(**{**value, **lists})


def format_cuts(cuts: Iterable[Cut]) -> str:
    """Return cuts as JSON."""
    return json.dumps([asdict(cut) for cut in cuts], indent=2) + "\n"


def impairment_between(cuts: Iterable[Cut], source: str, target: str) -> Impairment | None:
    """What packets suffer on the way from one machine to another; None if nothing.

    Of several cuts the one that loses most counts.
    """
    affecting = [cut for cut in cuts if source != target and cut.affects(source, target)]
    return max(affecting, key=lambda cut: cut.loss).impairment if affecting else None


def pod_faults(cuts: Iterable[Cut]) -> PodFaults:
    """What follows from cuts between pods, by their addresses."""
    # Tools that cut links do not need the packet path behind it.
    from podwire.emulator.net.stack.devices.pod_impairments import PodFaults

    faults = PodFaults({}, {}, {})
    for cut in cuts:
        addresses = {name: parse_ip(ip) for name, ip in cut.pods}
        near = [addresses[name] for name in cut.machines]
        far = [addresses[name] for name in cut.others]
        if not cut.others:
            faults.out_of.update(dict.fromkeys(near, cut.impairment))
            if not cut.one_way:
                faults.into.update(dict.fromkeys(near, cut.impairment))
        pairs = {(one, two) for one in near for two in far}
        if not cut.one_way:
            pairs |= {(two, one) for one, two in pairs}
        faults.between.update(dict.fromkeys(pairs, cut.impairment))
    return faults


def heal(
    cuts: Iterable[Cut], machines: Iterable[str], others: Iterable[str] = ()
) -> tuple[Cut, ...]:
    """Return the cuts that remain when all that name one of ``machines`` are healed.

    With ``others``, only those between these two groups are healed.
    """
    near, far = {*machines}, {*others}

    def is_healed(cut: Cut) -> bool:
        if not far:
            return any(cut.names(machine) for machine in near)
        groups = ({*cut.machines}, {*cut.others})
        return bool(cut.others) and any(
            one <= near and two <= far for one, two in (groups, groups[::-1])
        )

    return tuple(cut for cut in cuts if not is_healed(cut))
