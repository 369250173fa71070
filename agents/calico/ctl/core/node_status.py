"""``calicoctl node status``, from the reply of BIRD's control socket (pure).

Source: projectcalico/calico calicoctl/calicoctl/commands/node/status.go.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.ctl.core.tables import box
from podwire.agents.calico.resources.net import bird_name
from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

COMMAND: Final = "show protocols"
# The last line of BIRD's reply starts with this, including the space.
END: Final = "0000 "
_HEADINGS: Final = ("Peer address", "Peer type", "State", "Since", "Info")
_PEER: Final = re.compile(r"(Global|Node|Mesh)_(.+)")
_TYPES: Final = {"Global": "global", "Node": "node specific", "Mesh": "node-to-node mesh"}
_EXPECTED: Final = ["name", "proto", "table", "state", "since", "info"]


def peers_of(lines: Sequence[str], version: int = 4) -> list[tuple[str, ...]]:
    """The rows of the table, in BIRD's order: address, type, state, since, info.

    ``lines`` is the reply to ``COMMAND`` without its last line.  PodwireError for another format.
    """
    rows: list[tuple[str, ...]] = []
    for line in lines:
        code, text = line[:4], line[5:] if line[:1].isdigit() else line[1:]
        if code == "0001":
            continue
        words = text.split()
        if code == "2002":
            if words != _EXPECTED:
                raise PodwireError("unknown BIRD table output format")
            continue
        if len(words) < 5 or words[1] != "BGP":
            continue
        peer = _PEER.fullmatch(words[0])
        if peer is not None:
            kind, address = peer.groups()
            address = address.partition("_port_")[0].replace("_", "." if version == 4 else ":")
            rows.append((address, _TYPES[kind], words[3], words[4], " ".join(words[5:])))
    return rows


def render(peers: Mapping[int, Sequence[Sequence[str]] | None]) -> str:
    """The output of ``node status`` for the rows of each IP version; None: BIRD does not run."""
    out = "Calico process is running.\n"
    for version, rows in peers.items():
        if rows is None:
            out += f"\nINFO: BIRDv{version} process: '{bird_name(version)}' is not running.\n"
        else:
            out += f"\nIPv{version} BGP status\n"
            out += box(_HEADINGS, rows) if rows else f"No IPv{version} peers found.\n"
    return out + "\n"
