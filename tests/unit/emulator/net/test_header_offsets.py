"""Only the codecs, the flow cache and GSO index packets by number.

Everything else reads the fields of ``Packet`` or calls ``net/wire``, so that a second address
family has to be added in those places only.
"""

from __future__ import annotations

import ast
import re

import pytest

from tests.support.paths import ROOT

# The code that handles Ethernet frames and IP packets.
CHECKED = (
    "emulator/net/stack/**/*.py",
    "emulator/net/sim/segment.py",
    "emulator/net/udp/*.py",
    "emulator/host/linux/host_link.py",
    "emulator/host/linux/core/frames.py",
    "emulator/userland/shell/commands/net/*.py",
    "podwire/testing/captures.py",
    "agents/node/*.py",
    "agents/node_base/*.py",
    "agents/node/boundary/stack.py",
    "agents/weave/core/mesh/dataplane.py",
    "agents/weave/core/mesh/oversize.py",
    "agents/weave/core/mesh/switch.py",
)
ALLOWED = (
    *(f"emulator/net/stack/flow_cache/{name}" for name in ("ipv4/", "ipv6/", "keys.py")),
    *(f"emulator/net/stack/flow_cache/{name}.py" for name in ("entry", "rewrite", "shared")),
    "emulator/net/stack/gso.py",
)
# The last word of the names that hold the bytes of a packet.
BUFFER = re.compile(
    r"(^|_)(data|frame|packet|payload|body|header|head|inner|outer|datagram|segment|quoted|message)$"
)


def _has_number(index: ast.AST) -> bool:
    if isinstance(index, ast.Constant):
        return type(index.value) is int
    # The arguments of a call, as in max(0, n), are not offsets.
    return not isinstance(index, ast.Call) and any(map(_has_number, ast.iter_child_nodes(index)))


def numeric_offsets(source: str) -> list[int]:
    """Return the numbers of the lines that index a packet buffer with a numeric literal."""
    lines = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Subscript):
            buffer, indexes = node.value, [node.slice]
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "unpack_from":
            buffer, indexes = node.args[0], node.args[1:]
        else:
            continue
        name = getattr(buffer, "id", "") or getattr(buffer, "attr", "")
        if BUFFER.search(name) and any(map(_has_number, indexes)):
            lines.add(node.lineno)
    return sorted(lines)


@pytest.mark.parametrize(
    "line",
    ["data[9]", "skb.data[at + 33]", "frame[6:12]", "ip_header[:20]", "S.unpack_from(data, 12)"],
)
def test_a_numeric_offset_is_detected(line: str) -> None:
    assert numeric_offsets(f"words[0], data[packet.header_len :]\n{line}") == [2]


@pytest.mark.parametrize("pattern", CHECKED)
def test_header_offsets_are_only_in_the_codecs(pattern: str) -> None:
    paths = [str(path.relative_to(ROOT)) for path in sorted(ROOT.glob(pattern))]
    assert paths, f"{pattern} matches no file"
    found = [
        f"{path}:{line}"
        for path in paths
        if not path.startswith(ALLOWED)
        for line in numeric_offsets((ROOT / path).read_text())
    ]
    assert not found, f"use the fields of Packet or a function of net/wire: {found}"
