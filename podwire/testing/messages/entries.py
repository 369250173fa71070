"""Puts messages and faults into one causal order, and describes what happened to each (pure).

A message that arrived in time is one entry, at its delivery: the order in which a pod received its
messages is what decides most bugs.  An immediate reply joins the entry of its request.  A message
that was late has two entries, at its sending and at its delivery, so that the reader sees what
happened in between.  So has one that failed after a later fault.
Every entry lies between its message's sending and delivery, so a reply never precedes its cause.
"""

from __future__ import annotations

import bisect
import enum
import functools
import itertools
import math
import re
from collections import defaultdict
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted, listed
from podwire.testing.messages.history import LATE_S, Kind, Mark, Message, Moment

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.testing.messages.history import History

# For this long after its end, a fault can explain a disturbance.
AFTERMATH_S: Final = 5.0
# A reply that takes longer has its own entry.
IMMEDIATE_S: Final = 0.005
MAX_NAMES: Final = 3
# The notes of late messages without a recorded drop, with and without retransmissions.
LOST: Final = "lost or delayed on the way"
DELAYED: Final = "delayed"
# The same for a message that a later fault keeps from arriving.
IN_TRANSIT: Final = "in transit"
_NAME_PREFIX: Final = re.compile(r"^(pod/|service/)?(default/)?")


class Role(enum.Enum):
    """Why an entry may matter to the reader."""

    # A message that arrived in time.
    ROUTINE = enum.auto()
    # A disturbance, a start or an exit without a fault nearby, as in a test's set-up and teardown.
    UNRELATED = enum.auto()
    # A message that a fault has disturbed, and one that later messages have overtaken as a result.
    AFFECTED = enum.auto()
    OVERTAKEN = enum.auto()
    # The beginning or end of a fault or block, or a start or exit that it has caused.
    FAULT = enum.auto()


@dataclass(slots=True, eq=False)
class Entry:
    """One item of the list; those of faults and containers have no sender and no receiver."""

    moment: Moment
    role: Role
    text: str
    sender: str = ""
    receiver: str = ""
    # The reply that the entry includes, or the start of the request that its message answers.
    reply: str = ""
    request: str = ""
    # What happened to the message.
    note: str = ""
    # The pods that it concerns; none if they are not known.
    pods: frozenset[str] = frozenset()
    # How many messages it stands for.  A late message counts at its sending.
    count: int = 0
    # The other entry of a late message.
    partner: Entry | None = None
    # How many messages just before it the history has discarded.
    discarded_before: int = 0
    # Set by ``selection``: how often it occurred, and when it did last.
    repeats: int = 1
    until: float = 0.0


def entries_of(
    history: History, blocks: Iterable[tuple[float, str]], name_of: Callable[[str, float], str]
) -> list[Entry]:
    """Return the entries of a history and of the times and texts of ``blocks``, in causal order.

    ``name_of`` names the owner of an address at a time, and returns "" for the cluster's own.
    """
    marks = [*(Mark(Moment(0, at), text) for at, text in blocks), *history.marks]
    marks.sort(key=lambda mark: (mark.moment.at, mark.moment.tick))
    messages = _with_receivers(history.messages, name_of)
    run = _Run(history, messages, [mark.moment.at for mark in marks])
    entries = [*run.message_entries(), *run.change_entries()]
    entries.sort(key=lambda entry: entry.moment.tick)
    return _with_marks(_without_split_pairs(entries, run.fault_times), marks)


def _with_receivers(
    messages: Iterable[Message], name_of: Callable[[str, float], str]
) -> list[Message]:
    """Name the receivers that were never reached, and leave out the cluster's own."""
    found = []
    names: dict[tuple[str, int], str] = {}
    discarded = 0
    for message in messages:
        discarded += message.discarded_before
        receiver = message.receiver
        if not receiver:
            key = (message.address, int(message.sent.at))
            if key not in names:
                names[key] = name_of(message.address, message.sent.at)
            receiver = names[key]
        if not receiver:
            continue
        if (receiver, discarded) == (message.receiver, message.discarded_before):
            found.append(message)
        else:
            found.append(replace(message, receiver=receiver, discarded_before=discarded))
        discarded = 0
    return found


class _Run:
    """The facts about a whole history that the entry of one message depends on."""

    def __init__(self, history: History, messages: list[Message], faults: list[float]) -> None:
        self._messages = messages
        self._changes = [*history.changes]
        self._spans = [(began, ended) for began, ended in history.spans]
        self.fault_times = sorted([*faults, *(each.moment.at for each in self._changes)])
        self._mark_times = faults
        self._usual_s = self._usual_transits()
        self._overtakers = _overtakers(messages, self._is_late)
        # The ticks of the messages before which the history has discarded others.
        self._gaps = [each.sent.tick for each in messages if each.discarded_before]

    def _is_near_fault(self, start: float, end: float, margin_s: float = AFTERMATH_S) -> bool:
        return any(began <= end and start <= ended + margin_s for began, ended in self._spans)

    def _usual_transits(self) -> dict[tuple[str, str, Kind], float]:
        """Return how long messages take without faults, because links can have a latency."""
        usual: dict[tuple[str, str, Kind], float] = {}
        for each in self._messages:
            key = (each.sender, each.receiver, each.kind)
            if each.is_disturbed or each.transit_s >= usual.get(key, math.inf):
                continue
            if not self._is_near_fault(each.sent.at, each.sent.at + each.transit_s, 0):
                usual[key] = each.transit_s
        # The history has only slow handshakes, which a fault's aftermath may have delayed.  One
        # takes at most two round trips: for the neighbor's address, and for the connection.
        for (sender, receiver, kind), transit_s in usual.items():
            there_s = usual.get((sender, receiver, Kind.DATA))
            if kind is Kind.CONNECT and there_s is not None:
                back_s = usual.get((receiver, sender, Kind.DATA), there_s)
                usual[sender, receiver, kind] = min(transit_s, 2 * (there_s + back_s))
        return usual

    def _is_late(self, message: Message) -> bool:
        usual_s = self._usual_s.get((message.sender, message.receiver, message.kind), 0)
        return message.transit_s > usual_s + LATE_S

    def change_entries(self) -> Iterator[Entry]:
        """Yield the starts and exits of containers, except in the test's set-up and teardown."""
        first_fault_at = min((began for began, _ in self._spans), default=-math.inf)
        last_tick = max((each.sent.tick for each in self._messages), default=0)
        for moment, pod, text, is_deleted in self._changes:
            if moment.at < first_fault_at or (is_deleted and moment.tick > last_tick):
                continue
            role = Role.FAULT if self._is_near_fault(moment.at, moment.at) else Role.UNRELATED
            yield Entry(moment, role, text, pods=frozenset((pod,)))

    def message_entries(self) -> Iterator[Entry]:
        """Yield the entries of all messages, in no particular order."""
        routine = {
            each for each in self._messages if not (each.is_disturbed or self._is_late(each))
        }
        replies = self._immediate_replies(routine)
        joined = set(replies.values())
        for message in self._messages:
            if message not in routine:
                yield from self._disturbed_entries(message)
            elif message.kind is Kind.DATA and message not in joined:
                yield self._routine_entry(message, replies.get(message))

    def _has_fault_between(self, start: Moment, end: Moment) -> bool:
        index = bisect.bisect_left(self.fault_times, start.at)
        return index < len(self.fault_times) and self.fault_times[index] <= end.at

    def _is_interrupted(self, sent: Moment, failed: Moment) -> bool:
        """Return whether the list has a fault, a start or an exit between these moments."""
        # A fault precedes the disturbed messages of its own instant.
        index = bisect.bisect_right(self._mark_times, sent.at)
        if index < len(self._mark_times) and self._mark_times[index] <= failed.at:
            return True
        # An exit may be recorded just after the failure that it has caused.
        return any(sent.tick < each.tick and each.at <= failed.at for each in self._listed_changes)

    @functools.cached_property
    def _listed_changes(self) -> list[Moment]:
        return [each.moment for each in self.change_entries()]

    def _immediate_replies(self, routine: set[Message]) -> dict[Message, Message]:
        """Return the reply of each request that was the very next event at its server."""
        events: dict[str, list[tuple[int, Message]]] = defaultdict(list)
        for each in self._messages:
            events[each.sender].append((each.sent.tick, each))
            if each.delivered is not None and each.receiver != each.sender:
                events[each.receiver].append((each.delivered.tick, each))
        replies = {}
        for pod, found in events.items():
            found.sort(key=lambda event: event[0])
            for (_, request), (_, reply) in itertools.pairwise(found):
                is_pair = (
                    request.is_request
                    and request.receiver == pod
                    and reply.connection == request.connection
                    and not reply.is_request
                    and not reply.discarded_before
                )
                if not is_pair or request not in routine or reply not in routine:
                    continue
                assert request.delivered is not None
                is_immediate = 0 <= reply.sent.at - request.delivered.at <= IMMEDIATE_S
                if is_immediate and not self._has_fault_between(request.sent, reply.sent):
                    replies[request] = reply
        return replies

    def _routine_entry(self, message: Message, reply: Message | None) -> Entry:
        assert message.delivered is not None
        entry = _entry(message, Role.ROUTINE)
        # A pod must not seem to send after its crash.
        if not self._has_fault_between(message.sent, message.delivered):
            entry.moment = message.delivered
        if reply is not None:
            entry.reply, entry.count = reply.text, 2
        return entry

    def _disturbed_entries(self, message: Message) -> Iterator[Entry]:
        outcome = message.resumed or message.delivered
        is_related = self._is_near_fault(message.sent.at, (outcome or message.sent).at + LATE_S)
        first = _entry(message, Role.AFFECTED if is_related else Role.UNRELATED)
        yield first
        if message.kind is Kind.NOTICE:
            first.note = _trouble(message)
            return
        if outcome is None or (message.is_held and message.resumed is None):
            if message.failed is None or not self._is_interrupted(message.sent, message.failed):
                first.note = "; ".join(filter(None, (_trouble(message), _final_failure(message))))
                return
            # The failure must not precede the fault that may have caused it.
            first.note = _trouble(message) or IN_TRANSIT
            yield _second_entry(first, message.failed, _final_failure(message))
            return
        first.note = _trouble(message) or (LOST if message.retransmissions else DELAYED)
        second = _second_entry(first, outcome, _late_arrival(message, outcome))
        if overtakers := self._overtakers.get(message):
            number = counted(sum(overtakers.values()), "later message")
            if any(message.sent.tick < gap < outcome.tick for gap in self._gaps):
                number = f"at least {number}"
            second.note += f"; OVERTAKEN by {number} from {listed(overtakers, MAX_NAMES)}"
            if is_related:
                first.role = second.role = Role.OVERTAKEN
        yield second


def _entry(message: Message, role: Role) -> Entry:
    """Return an entry at the sending of a message."""
    return Entry(
        message.sent,
        role,
        message.text,
        message.sender,
        message.receiver,
        request="" if message.request is None else _method_and_path(message.request),
        pods=frozenset((message.sender, message.receiver.removeprefix("service/"))),
        count=1,
        discarded_before=message.discarded_before,
    )


def _second_entry(first: Entry, moment: Moment, note: str) -> Entry:
    """Return the entry for the outcome of a message, and make it the partner of the first."""
    second = replace(first, moment=moment, note=note, count=0, discarded_before=0, partner=first)
    first.partner = second
    return second


def _method_and_path(request: Message) -> str:
    return " ".join(request.text.split(" ")[:2]).partition("?")[0]


def _overtakers(
    messages: Iterable[Message], is_late: Callable[[Message], bool]
) -> dict[Message, dict[str, int]]:
    """Count by sender the messages that were sent after a late one, and reached its pod first."""
    delivered = [each for each in messages if each.delivered and each.kind is Kind.DATA]
    delivered.sort(key=lambda each: each.delivered or each.sent)
    # By receiver and sender: when the messages that have arrived so far were sent.
    arrived: dict[str, dict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
    found: dict[Message, dict[str, int]] = defaultdict(dict)
    for message in delivered:
        senders = arrived[message.receiver]
        for sender, ticks in senders.items() if is_late(message) else ():
            if count := len(ticks) - bisect.bisect(ticks, message.sent.tick):
                found[message][sender] = count
        bisect.insort(senders[message.sender], message.sent.tick)
    return found


def _trouble(message: Message) -> str:
    """Describe what has kept a message from its receiver; "" if that is not known."""
    parts = []
    for awaited in dict.fromkeys(loss.awaited for loss in message.losses):
        causes = [loss.cause for loss in message.losses if loss.awaited == awaited]
        what = f"waits for {awaited}, which was dropped" if awaited else "dropped"
        parts.append(f"{what} ({'; '.join(causes[:MAX_NAMES])})")
    if message.is_held:
        parts.append(f"waits in the socket while {message.receiver} is frozen")
    return "; ".join(parts)


def _final_failure(message: Message) -> str:
    if message.is_held:
        return "never read"
    text = "failed" if message.kind is Kind.CONNECT and message.failure else "never delivered"
    if message.retransmissions:
        text = f"retransmitted {counted(message.retransmissions, 'time')}; {text}"
    return f"{text}: {message.failure}" if message.failure else text


def _late_arrival(message: Message, outcome: Moment) -> str:
    verb = "connected" if message.kind is Kind.CONNECT else "delivered"
    if message.is_held:
        verb = "readable"
    text = f"{verb} {outcome.at - message.sent.at:.3f}s after it was sent"
    if message.retransmissions:
        text += f", with {counted(message.retransmissions, 'retransmission')}"
    return text


def _without_split_pairs(entries: Sequence[Entry], fault_times: Sequence[float]) -> list[Entry]:
    """Join the two entries of a late message if nothing has happened between them."""
    found: list[Entry] = []
    for entry in entries:
        first = found[-1] if found else None
        if first is None or entry.partner is not first:
            found.append(entry)
            continue
        index = bisect.bisect_right(fault_times, first.moment.at)
        if index < len(fault_times) and fault_times[index] <= entry.moment.at:
            found.append(entry)
            continue
        first.partner = None
        is_vague = first.note in (LOST, DELAYED, IN_TRANSIT)
        first.note = entry.note if is_vague else f"{first.note}; {entry.note}"
    return found


def _with_marks(entries: Sequence[Entry], marks: Sequence[Mark]) -> list[Entry]:
    """Insert the starts and ends of faults and blocks."""
    pods = {pod for entry in entries for pod in entry.pods}
    found = []
    position = 0
    for mark in marks:
        while position < len(entries) and _precedes(entries[position], mark):
            found.append(entries[position])
            position += 1
        names = (_NAME_PREFIX.sub("", word) for word in re.findall(r"[\w./-]+", mark.text))
        named = frozenset(pods.intersection(names))
        found.append(Entry(mark.moment, Role.FAULT, mark.text, pods=named))
    return [*found, *entries[position:]]


def _precedes(entry: Entry, mark: Mark) -> bool:
    if entry.moment.at != mark.moment.at:
        return entry.moment.at < mark.moment.at
    may_be_effect = mark.begins_fault and entry.role is not Role.ROUTINE
    return entry.moment.tick < mark.moment.tick and not may_be_effect
