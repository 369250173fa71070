"""Finds running pods whose address another pod or a node's device has too, on any pod network.

It compares the kernels of the nodes that respond, not the pods' statuses.  A status keeps its
address after the pod has finished, its sandbox is gone or its node has died, and another pod may
rightly have that address by then.  Conversely, a pod can still run after its object was deleted.

Running pods with the same address on ``eth0`` are always reported: as ``duplicate-address``, or as
``stray-address`` if a command has added one pod's address to another.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, FindingKind, Removal, removing
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.views.objects import label, listed, machine_of
from podwire.diagnosis.core.views.places import NetworkNamespace, places
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, pod_ips

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.evidence import Entries, Evidence
    from podwire.diagnosis.core.model.finding import Finding

# A pod's link to the pod network.  Addresses on its other devices need not be unique.
_INTERFACE: Final = "eth0"
# With such an annotation, a recreated pod would get the same address.
_ADDRESS_REQUEST: Final = "cni.projectcalico.org/ipAddrs"


class _Holder(NamedTuple):
    """A pod that has an address; ``place.pod`` is None if the API server does not list it."""

    place: NetworkNamespace
    name: str
    # The address as its device has it, such as "10.244.1.5/24".
    with_length: str

    def __str__(self) -> str:
        return f"{self.name} on {self.place.node}"

    @property
    def address(self) -> str:
        return self.with_length.partition("/")[0]

    @property
    def is_assigned(self) -> bool:
        """Whether the network plugin gave it the address, and not a later command."""
        return self.address in self.place.state["assigned"]


def check_pod_duplicates(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each pod's address that another pod or a node's device has too."""
    yield from evidence.derived(shared_with_devices).values()
    for address, holders in evidence.derived(_by_address).items():
        owners = [holder for holder in holders if holder.is_assigned]
        if not owners:
            continue  # pods may share a virtual address on purpose
        if duplicate := duplicate_at(address, evidence):
            yield duplicate
        for holder in holders:
            if not holder.is_assigned:
                yield _added_later(holder, owners[0])


def duplicate_at(address: str, evidence: Evidence) -> Finding | None:
    """Return the finding for an address if the network plugin has given it to several pods."""
    owners = [each for each in evidence.derived(_by_address).get(address, ()) if each.is_assigned]
    return _assigned_twice(owners) if len({owner.place.key for owner in owners}) > 1 else None


def shared_with_devices(evidence: Evidence) -> dict[str, Finding]:
    """Return a finding for each pod's address that a daemon has also put on a device, like tunl0.

    One that a user has added to a device is a deviation, whose remedy deletes it.
    """
    findings, holders = {}, evidence.derived(_by_address)
    for machine in (place for place in places(evidence) if place.is_machine):
        for device in machine.state["devices"]:
            for address in (each.partition("/")[0] for each in device["addresses"]):
                owners = [each for each in holders.get(address, ()) if each.is_assigned]
                if not owners or address in machine.added_addresses:
                    continue
                findings[address] = owners[0].place.finding(
                    FindingKind.DUPLICATE_ADDRESS,
                    Depth.KERNEL,
                    f"Pod {owners[0]} has the address {address}, which {device['name']} of "
                    f"{machine} has too",
                    _remedy(owners),
                    so=f"{machine} takes the packets for that pod for its own",
                )
    return findings


def _by_address(evidence: Evidence) -> dict[str, list[_Holder]]:
    return by_key((holder.address, holder) for holder in _holders(evidence))


def _holders(evidence: Evidence) -> Iterator[_Holder]:
    """Yield each address of each sandbox that a kubelet runs."""
    for machine, node in evidence.nodes.items():
        for state in node["namespaces"]:
            name = node["pod_names"].get(state["name"])
            if name is None:
                continue
            assigned = set(state["assigned"])
            namesakes = evidence.find(_by_machine_and_name, (machine, name))
            pod = next((each for each in namesakes if assigned & set(pod_ips(each))), None)
            place = NetworkNamespace(machine, state, pod, evidence.version)
            if device := place.device(_INTERFACE):
                for with_length in device["addresses"]:
                    yield _Holder(place, label(pod) if pod else name, with_length)


def _by_machine_and_name(evidence: Evidence) -> Entries:
    for pod in evidence.all("Pod"):
        yield (machine_of(pod["spec"].get("nodeName", ""), evidence), name_of(pod)), pod


def _assigned_twice(owners: Sequence[_Holder]) -> Finding:
    first, last = owners[0], owners[-1]
    return first.place.finding(
        FindingKind.DUPLICATE_ADDRESS,
        Depth.KERNEL,
        f"Pods {listed([str(owner) for owner in owners])} have the same address {first.address}",
        _remedy(owners),
        peer="" if last.place.node == first.place.node else last.place.node,
        so="packets for one of them can reach another",
    )


def _remedy(owners: Sequence[_Holder]) -> str:
    """Return the remedy that replaces all pods; deleting one could free the others' address."""
    commands = []
    for owner in owners:
        pod = owner.place.pod
        if pod is None or is_deleting(pod):
            return f"Make sure that the kubelet of {owner.place.node} reaches the API server."
        for key, value in (pod["metadata"].get("annotations") or {}).items():
            if f'"{owner.address}"' in value and key.startswith(_ADDRESS_REQUEST):
                return f"Choose another address in the annotation {key} of pod {owner.name}."
        commands.append(Command("kubectl delete pod", ("-n", namespace_of(pod), name_of(pod))))
    which = "these pods with new addresses" if owners[1:] else "the pod with a new address"
    return Remedy(f"Recreate {which}", *commands)


def _added_later(intruder: _Holder, owner: _Holder) -> Finding:
    place, address = intruder.place, intruder.with_length
    deletion = f"ip addr del {address} dev {_INTERFACE}"
    finding = place.finding(
        FindingKind.STRAY_ADDRESS,
        Depth.KERNEL,
        f"{place} has the stray address {address} on {_INTERFACE}",
        Remedy("Remove it", place.command(deletion)),
        so=f"it has the same address as pod {owner}",
    )
    return removing(finding, Removal((place.deletion(deletion),), needs_reaction=True))
