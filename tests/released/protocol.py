"""Describes the messages between machines: ``python -m tests.released.protocol`` records them."""

from __future__ import annotations

import dataclasses
import enum
from inspect import get_annotations
from pathlib import Path
from typing import Any

from podwire.cluster.multihost.core import messages, reports
from podwire.cluster.multihost.interconnect.core import envelope, services
from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link.protocol import PROTOCOL
from podwire.cluster.multihost.member.welcome import FILES
from podwire.cluster.spec import request, roster
from podwire.emulator.base import control_methods as methods
from podwire.emulator.host.control import node_messages, sharing
from tests.released.write import write_json

RECORD = Path(__file__).with_name(f"protocol-{PROTOCOL}.json")
_TYPES = (
    *(frames.Kind, services.Service, roster.RosterNode, roster.Member, request.Request),
    *(messages.Application, messages.Welcome, reports.Process, reports.Report, sharing.Update),
    *(methods.NodeMethod, methods.NodeUpgrade, methods.SupervisorMethod, methods.SharingMethod),
    *(node_messages.NodeAddress, node_messages.PodReport, node_messages.FaultMessage),
)


def describe() -> dict[str, list[str]]:
    """Return the fields of each message, and samples of the binary formats."""
    header = envelope.Envelope(envelope.REPLY, ("127.1.2.3", 4), ("127.5.6.7", 8), 9, "b").emit()
    return {
        **{each.__name__: _fields(each) for each in _TYPES},
        "files": sorted(FILES),
        "record format": [str(request.FORMAT)],
        "datagram": [frames.encode_datagram(header, b"payload").hex()],
        "goodbye": [frames.encode_goodbye("reason").hex()],
    }


def _fields(kind: Any) -> list[str]:
    if issubclass(kind, enum.Enum):
        return sorted(str(v.value) if type(v.value) is str else f"{v.name}={v.value}" for v in kind)
    if dataclasses.is_dataclass(kind):
        return [f"{each.name}: {each.type}" for each in dataclasses.fields(kind)]
    fields = {name: each for base in kind.__mro__ for name, each in get_annotations(base).items()}
    return [f"{name}: {_source(each)}" for name, each in fields.items()]


def _source(annotation: Any) -> str:
    return str(getattr(annotation, "__forward_arg__", annotation))


if __name__ == "__main__":
    write_json(RECORD, describe())
