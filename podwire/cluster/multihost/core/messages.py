"""What machines exchange when one joins, and what an interconnect reports about its links."""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict


class Greeting(TypedDict):
    """The fields that every version has in HELLO and APPLICATION; see ``link/greeting.py``."""

    protocol: str
    version: str
    release: str


class Application(Greeting):
    """The request of a machine that has proved that it knows the token."""

    machine: str
    # None: as many as it had before, or the default for a new machine.
    nodes: int | None
    # The port at which it accepts direct links; 0 if it accepts none.
    port: int
    # A certificate signing request for its links, and one for its kubelets, in PEM.
    request: bytes
    kubelet_request: bytes


class Welcome(TypedDict):
    """The first machine's response: all that a member needs to run its nodes."""

    cluster: str
    loopback_range: int
    # The cluster's description, without secrets that stay on the first machine.
    spec: dict[str, Any]
    # ``Roster.to_json()``, with the new member.
    roster: dict[str, Any]
    # Files for the member's ``pki`` directory, by name.  They never include a CA's key.
    files: dict[str, bytes]


class LinkStatus(TypedDict):
    """An interconnect's view of another machine."""

    machine: str
    # "direct", "relayed" (through the first machine), or "down".
    route: str
    # The time since it was last heard from, by this interconnect or by the first machine's.
    silent_s: float
    round_trip_s: float | None
    # Dropped datagrams, by reason.
    drops: dict[str, int]
    # Why a stand-in for one of its nodes or servers is missing here.
    problem: NotRequired[str]
