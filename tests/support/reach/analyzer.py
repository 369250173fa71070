"""Runs network-config-analyzer, and compares its connections with those of ``podwire reach``."""

from __future__ import annotations

import re
import subprocess
from collections import defaultdict
from ipaddress import IPv4Address
from itertools import permutations
from typing import TYPE_CHECKING

from tests.support.paths import PEERS
from tests.support.reach.manifests import PORTS

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Reachability

PROGRAM = PEERS / "nca/bin/nca"
# An address in each region of manifests.BLOCKS, and one outside of all.
OUTSIDE = ("198.51.100.127", "198.51.100.128", "203.0.112.255", "203.0.113.0", "100.1.2.3")
PROBED = sorted({1, 65535, *(each + step for each in PORTS for step in (-1, 0, 1, 2, 400, 401))})


def run_analyzer(path: Path) -> str:
    """Return its connections.  With ``-r`` and without a PATH, it cannot look for a cluster."""
    command = PROGRAM, "--connectivity", "-r", path, "--output_format", "txt_no_fw_rules"
    env = {"PATH": ""}
    return subprocess.run(command, env=env, capture_output=True, text=True, check=True).stdout


def _has(numbers: str, number: int) -> bool:
    spans = (each.split("-") for each in numbers.split(","))
    return any(int(each[0]) <= number <= int(each[-1]) for each in spans)


def _allows(text: str, protocol: str, port: int) -> bool:
    if text == "All connections":
        return True
    if text.startswith("All but "):
        return not _allows(text.removeprefix("All but "), protocol, port)
    cubes = re.findall(r"\{protocols:(all but )?([A-Z, ]+?)(?:,dst_ports:([\d,-]+))?\}", text)
    assert len(cubes) == text.count("{") > 0, text
    return any(
        (protocol.upper() in names.split(", ")) != bool(is_inverted)
        and (not ports or _has(ports, port))
        for is_inverted, names, ports in cubes
    )


def _names(end: str) -> list[str]:
    if found := re.fullmatch(r"(.+)/(.+)\[(\w+)\]", end):
        return [f"{found[1]}/{found[3].lower()}/{found[2]}"]
    first, last = (IPv4Address(end.split("-")[at]) for at in (0, -1))
    return [each for each in OUTSIDE if first <= IPv4Address(each) <= last]


def differences(report: Reachability, output: str) -> tuple[int, list[str]]:
    """Return the number of compared answers, and those that differ."""
    allowed = defaultdict(list)
    for source, target, text in re.findall(r"^(\S+) => (\S+) : (.*)$", output, re.MULTILINE):
        for pair in ((a, b) for a in _names(source) for b in _names(target)):
            allowed[pair].append(text)
    workloads = [each for each in report.names if "/service/" not in each]
    count, found = 0, []
    for pair in permutations([*workloads, *OUTSIDE], 2):
        for protocol in ("tcp", "udp") if not {*pair} <= {*OUTSIDE} else ():
            for port in PROBED:
                is_open = any(_allows(each, protocol, port) for each in allowed[pair])
                verdict, count = report.verdict(*pair, port, protocol), count + 1
                if verdict != ("open" if is_open else "blocked"):
                    found.append(f"{pair[0]} -> {pair[1]}: {protocol} {port} is {verdict}")
    return count, found
