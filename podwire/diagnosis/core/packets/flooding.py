"""Separates the steps of a packet from those of its flooded copies.

A switch that does not know a MAC address sends the frame everywhere.  All copies are traced, but at
most one reaches the addressee.  The others are no hops, and their drops are no loss.  There are
three kinds of flooding:

- A bridge floods to its ports.  The node marks the steps of these copies with ``is_copy``.
- A VXLAN device or Weave's router floods to its peers, each of which can flood to further peers.
  The copies form a tree of *legs*, tunnel packets with the same content.  Only the legs from the
  root to the machine that keeps the frame belong to the path.
- A segment floods to its machines, which discard a frame that is not theirs.

A frame that is sent to a single wrong place is no flood.  Its drop stays, since it shows the fault.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.groups import by_key

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Iterator, Sequence

    from podwire.emulator.host.control.node_messages import Step

# A bridge drops a frame with ``fdb_miss`` if its addressee is behind the port that it came from.
_DISCARDED: Final = ("not_for_us", "fdb_miss")


class _Leg(NamedTuple):
    """A tunnel packet to the outer ``address``; ``receiver`` is "" if it did not arrive."""

    address: str
    sender: str
    receiver: str


def without_copies(steps: Sequence[Step]) -> list[Step]:
    """Return the steps of a probe without those of flooded copies."""
    kept = [step for step in steps if not step["is_copy"]]
    has_flooding_bridge = any(step["floods"] for step in kept)
    if has_flooding_bridge or _has_several_tunnel_ends(kept):
        kept = _without(kept, _frame_of, _copies_in_tunnels)
    if any(step["reason"] == "not_for_us" for step in kept):
        kept = _without(kept, _packet_of, _copies_on_segment)
    return kept


def _has_several_tunnel_ends(steps: Sequence[Step]) -> bool:
    """Return whether the request or the reply is tunnelled to more than one address."""
    ends = {(step["direction"], step["outer"]["dst"]) for step in steps if step["outer"]}
    return len(ends) > len({direction for direction, _ in ends})


def _without(
    steps: list[Step],
    key: Callable[[Step], Hashable],
    find_copies: Callable[[Sequence[Step]], Iterator[Step]],
) -> list[Step]:
    """Omit the steps that ``find_copies`` yields for each group of steps with the same ``key``."""
    copies: set[int] = set()
    for group in by_key((key(step), step) for step in steps).values():
        copies.update(map(id, find_copies(group)))
    return [step for step in steps if id(step) not in copies]


def _frame_of(step: Step) -> Hashable:
    """Identify a frame; unlike routing, flooding changes nothing in its header."""
    return step["direction"], *step["header"].values()


def _packet_of(step: Step) -> Hashable:
    """Identify a frame together with the tunnel packet around it."""
    return _frame_of(step), *(step["outer"] or {}).values()


def _copies_in_tunnels(steps: Sequence[Step]) -> Iterator[Step]:
    """Yield those steps of one frame that belong to legs which do not lead to its addressee."""
    legs = _legs(steps)
    if not legs:
        return
    origin = legs[0].sender
    is_local = any(step["node"] == origin and _floods_to_addressee(step) for step in steps)
    has_branches = max(Counter(leg.sender for leg in legs).values()) > 1
    has_relaying_bystander = any(
        leg.sender != origin and _discards(leg.sender, steps) for leg in legs
    )
    if not (is_local or has_branches or has_relaying_bystander):
        return
    last = None if is_local else _leg_to_addressee(legs, steps)
    addresses = {leg.address for leg in legs} - _addresses_up_to(last, legs)
    bystanders = {leg.receiver for leg in legs if leg is not last} - {origin}
    for step in steps:
        if outer := step["outer"]:
            is_copy = outer["dst"] in addresses
        else:
            is_choice_of_peer = step["event"] == "fdb" and step["next_hop"] in addresses
            is_copy = is_choice_of_peer or step["node"] in bystanders
        if is_copy:
            yield step


def _legs(steps: Sequence[Step]) -> list[_Leg]:
    """Return the tunnel packets that carry a frame, in the order in which they were sent."""
    senders: dict[str, str] = {}
    receivers: dict[str, str] = {}
    arrived_by: dict[str, str] = {}
    for step in steps:
        node, event = step["node"], step["event"]
        if outer := step["outer"]:
            arrived_by[node] = outer["dst"]
            if event in ("encap", "sent"):
                senders.setdefault(outer["dst"], node)
        # A daemon gets the tunnel packet from a socket, and a device unwraps it.
        is_arrival = event == "decap" or (event == "deliver" and outer)
        if is_arrival and node in arrived_by:
            receivers.setdefault(arrived_by[node], node)
    return [_Leg(address, node, receivers.get(address, "")) for address, node in senders.items()]


def _leg_to_addressee(legs: Sequence[_Leg], steps: Sequence[Step]) -> _Leg | None:
    """Return the leg whose receiver keeps the frame, otherwise one that was lost, or None."""
    unwrapping = {step["node"] for step in steps if step["outer"] is None}
    for leg in legs:
        if leg.receiver in unwrapping and not _discards(leg.receiver, steps):
            return leg
    for leg in legs:
        if not leg.receiver:
            return leg
    return None


def _addresses_up_to(last: _Leg | None, legs: Sequence[_Leg]) -> set[str]:
    """Return the addresses of a leg, and of those that brought the frame to its sender."""
    by_receiver = {leg.receiver: leg for leg in legs}
    addresses: set[str] = set()
    while last is not None and last.address not in addresses:
        addresses.add(last.address)
        last = by_receiver.get(last.sender)
    return addresses


def _floods_to_addressee(step: Step) -> bool:
    """Return whether a bridge floods a frame whose addressee is behind one of its ports."""
    return step["floods"] and step["device"] != step["in_device"]


def _discards(node: str, steps: Sequence[Step]) -> bool:
    """Return whether a machine finds that a frame is for none of its devices."""
    for step in steps:
        if step["node"] != node or step["outer"] is not None:
            continue
        is_unknown = step["floods"] and not _floods_to_addressee(step)
        if is_unknown or (step["reason"] in _DISCARDED and step["netns"] == "root"):
            return True
    return False


def _copies_on_segment(steps: Sequence[Step]) -> Iterator[Step]:
    """Yield the steps of the machines that discard a packet which several machines receive."""
    senders = {step["node"] for step in steps[:1]}
    receivers = {step["node"] for step in steps if step["event"] == "receive"} - senders
    if len(receivers) < 2:
        return
    for node in receivers:
        visit = [step for step in steps if step["node"] == node]
        reasons = {step["reason"] for step in visit if step["event"] != "receive"}
        if reasons == {"not_for_us"}:
            yield from visit
