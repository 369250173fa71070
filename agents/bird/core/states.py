"""The states of a BGP connection and of a protocol."""

from __future__ import annotations

import enum


class State(enum.StrEnum):
    """The states of a connection, as RFC 4271 names them."""

    IDLE = "Idle"
    CONNECT = "Connect"
    ACTIVE = "Active"
    OPEN_SENT = "OpenSent"
    OPEN_CONFIRM = "OpenConfirm"
    ESTABLISHED = "Established"


class ProtoState(enum.StrEnum):
    """Protocol states (BIRD's PS_*), as ``show protocols`` prints them."""

    DOWN = "down"
    START = "start"
    UP = "up"
    FLUSH = "flush"
