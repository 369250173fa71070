"""Turns a daemon's messages and beliefs into events, for one viewer of the protocol.

A viewer is the map, or the terminal of a separately started node (``agents/node/terminal``).
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from podwire.emulator.base.text.phrases import listed

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Collection, Iterable

    from podwire.emulator.host.control.node_state import ProtocolEvent, Session
    from podwire.emulator.host.gate import Gate

INTERVAL_S: Final = 0.2
# Of one batch, so that it holds the beliefs about a full ring.  Further changes wait for the next.
MAX_EVENTS: Final = 128
# Messages are dropped from this size on, and routine ones from half of it.
MAX_MESSAGES: Final = 96
REPEAT_S: Final = 5.0


class Belief(NamedTuple):
    """What a daemon believes of one peer.  ``text`` is reported only along with other changes."""

    state: str = ""
    tone: str = ""
    text: str = ""
    # The name of the update that the belief rests on, which is the same on all nodes.
    update: str = ""
    # The next hop to the peer's pods.
    via: str = ""
    # A timer's label, its start and end on the loop's clock, and its description.
    timer: tuple[str, float, float, str] = ("", 0.0, 0.0, "")
    # All relays to the peer's pods, starting with ``via``, if the daemon knows them.
    relays: tuple[str, ...] = ()
    # Why the daemon has chosen these relays; see ``NodeNetwork.detour_reasons``.
    reason: str = ""


class Fact(NamedTuple):
    """Something that a node does for a while; its terminal prints when that begins and ends."""

    text: str
    ending: str = ""


def relay_fact(one: str, other: str) -> Fact:
    """Describe that this node is on the path between two others."""
    text = f"relays packets between {one} and {other}"
    return Fact(text, f"no longer {text}")


def belief_of(node: str, peer: str, session: Session, now: float) -> Belief:
    """Describe a session; it is in doubt after half of its timer without a message."""
    state, label, left_s = session["state"], session["timer"], session["expires_in_s"]
    tone, text = "good", f"{node}'s session with {peer} is in the state {state}"
    if not session["up"]:
        tone, text = "bad", "; last error: ".join(filter(None, (text, session["error"])))
    elif session["silent_for_s"] > left_s:
        state, tone = "silent", "warn"
        text = f"{node} has not heard from {peer} for {session['silent_for_s']:.0f} s"
    timer = (label, now - session["silent_for_s"], now + left_s, f"{node}'s {label} for {peer}")
    return Belief(state, tone, text, timer=timer) if label else Belief(state, tone, text)


class ProtocolReport:
    """Collects events; ``NodeNetwork.watch_protocol`` sets ``beliefs`` and reports messages."""

    # True for a terminal.  It shows only one node, so it has room for more than the map draws.
    is_log = False

    def __init__(self, node: str, now: float, ignored: Collection[str]) -> None:
        """``now`` is the viewer's Unix time.  ``ignored`` peers are not on the page."""
        self.node, self.ignored = node, ignored
        # Returns the current beliefs by peer; its argument is the sender of the last message.
        self.beliefs: Callable[[str], Iterable[tuple[str, Belief]]] = lambda source: ()
        # Returns what no single message shows; only a terminal reads it, twice a second.
        self.facts: Callable[[], Iterable[Fact]] | None = None
        # Removes the daemon's hooks when the viewer leaves.
        self.cleanup = contextlib.ExitStack()
        self._loop = asyncio.get_running_loop()
        self._epoch = now - self._loop.time()
        self._events: list[ProtocolEvent] = []
        self._known: dict[str, Belief] = {}
        self._texts: dict[str, float] = {}
        self._source, self._dropped = "", 0
        # In the first snapshot and after a full batch, the time and cause of changes are unknown.
        self._is_behind = True

    async def batches(self, daemon: str, gate: Gate) -> AsyncGenerator[list[ProtocolEvent]]:
        """Yield a snapshot, and then the events of each interval."""
        self.add("reset", routine=True)
        last = ""
        while True:
            if gate.is_open or not last:
                self.compare()
            state = "up" if gate.is_open else "down" if gate.is_dead else "hung"
            if state != last:
                text = f"The {daemon} daemon of {self.node} is {state}"
                self.add("status", state=state, text=text, routine=not last and gate.is_open)
                last = state
            yield self._take()
            await asyncio.sleep(INTERVAL_S)

    def listen(self, listeners: list[Any], listener: object) -> None:
        """Keep a listener in a daemon's list until the viewer leaves."""
        listeners.append(listener)
        self.cleanup.callback(listeners.remove, listener)

    def add(self, kind: str, peer: str = "", **fields: object) -> None:
        """Add an event of this moment."""
        event = {"t": self._time(self._loop.time()), "kind": kind, "node": self.node, "peer": peer}
        self._events.append(cast("ProtocolEvent", {k: v for k, v in (event | fields).items() if v}))

    def message(self, kind: str, peer: str, label: str, text: str = "", tone: str = "") -> None:
        """Report a message as "sent", or as "received" before it is handled; or add a "note".

        A message without a text is routine.  For the map, so is one that repeats a recent text,
        and a received one, which its sender has described.
        """
        if kind == "received":
            self.learn_from(peer)
            text = ""
        else:
            self.compare()
        if peer in self.ignored:
            return
        if len(self._events) < (MAX_MESSAGES if text or kind == "received" else MAX_MESSAGES // 2):
            routine, self._texts[text] = not text or text in self._texts, self._loop.time()
            self.add(kind, peer, label=label, text=text, tone=text and tone, routine=routine)
        else:
            self._dropped += 1

    def learn_from(self, peer: str) -> None:
        """Attribute the next changes to a peer, whose message is about to be handled."""
        self.compare()
        self._source = peer
        self._loop.call_soon(self.compare)

    def compare(self) -> None:
        """Report the changed beliefs; those that follow a received message were learned from it."""
        source, self._source = self._source, ""
        current = dict.fromkeys(self._known, Belief()) | dict(self.beliefs(source))
        for peer, new in current.items():
            is_changed = new != self._known.get(peer)
            if is_changed and len(self._events) < MAX_EVENTS and peer not in self.ignored:
                self._changes(peer, self._known.pop(peer, Belief()), new, source)
                if new.state or new.via:
                    self._known[peer] = new
        self._is_behind = len(self._events) >= MAX_EVENTS

    def _changes(self, peer: str, old: Belief, new: Belief, source: str) -> None:
        state, tone, text, update, via, (label, since, until, about), relays, reason = new
        routine, origin = self._is_behind, {}
        if routine and update:
            origin = {"update": update}
            text = text if peer == self.node else f"{self.node} knows that {update}"
        elif update != old.update:
            origin = {"update": update, "source": "" if peer == self.node else source}
            if origin["source"] and state == old.state:
                text = f"{self.node} learns from {source} that {update}"
        if peer == self.node and update != old.update:
            self.add("note", label=state, tone=tone, text=text, routine=routine, **origin)
        elif peer != self.node and (state, tone, update) != (old.state, old.tone, old.update):
            self.add("belief", peer, state=state, tone=tone, text=text, routine=routine, **origin)
        if via != old.via or relays not in ((), old.relays):
            how = "directly" if via == peer else f"through {listed(relays or [via])}"
            text = f"sends packets for {peer} {how}" if via else f"has no route to {peer}"
            text += f": {reason}" if reason else ""
            self.add("route", peer, via=via, text=f"{self.node} {text}", routine=routine)
        if old.timer[0] not in ("", label):
            self.add("timer", peer, label=old.timer[0], routine=True)
        # A message can end a silence without restarting the timer that expires first.
        is_heard = tone == "good" and self._time(since) != self._time(old.timer[1])
        is_same = (label, self._time(until)) == (old.timer[0], self._time(old.timer[2]))
        if label and (is_heard or not is_same):
            times = {"since": self._time(since), "until": self._time(until)}
            self.add("timer", peer, label=label, text=about, routine=tone != "warn", **times)

    def _take(self) -> list[ProtocolEvent]:
        """Return the events since the last call."""
        if count := self._dropped + self._is_behind:
            self.add("dropped", count=count, text=f"{count} events of {self.node} are not shown")
        self._texts = {k: at for k, at in self._texts.items() if self._loop.time() < at + REPEAT_S}
        events, self._events, self._dropped = self._events, [], 0
        return events

    def _time(self, at: float) -> float:
        return round(self._epoch + at, 5)
