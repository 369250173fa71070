"""The exact output of ``weave status``."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.weave.core.status import TEXTS, ipam_status

KUBE_0, KUBE_1, KUBE_2 = "ce:31:e0:06:45:1a", "7e:2f:91:0c:d4:33", "4a:90:1b:77:e2:08"
NICKNAMES = {KUBE_0: "kube-0", KUBE_1: "kube-1", KUBE_2: "kube-2"}


def link(name: str, address: str, *, out: bool = True, established: bool = True) -> dict[str, Any]:
    return {
        "Name": name,
        "NickName": NICKNAMES[name],
        "Address": address,
        "Outbound": out,
        "Established": established,
    }


def connection(address: str, state: str, info: str, **attributes: object) -> dict[str, Any]:
    return {
        "Address": address,
        "Outbound": not address.endswith("7"),
        "State": state,
        "Info": info,
        "Attrs": {"name": "sleeve", **attributes} if attributes else None,
    }


def entry(token: str, size: int, name: str, *, known: bool = True) -> dict[str, Any]:
    return {
        "Token": token,
        "Size": size,
        "Peer": name,
        "Nickname": NICKNAMES[name],
        "IsKnownPeer": known,
        "Version": 1,
    }


REPORT: dict[str, Any] = {
    "Ready": True,
    "Version": "2.8.1",
    "VersionCheck": "version check update disabled",
    "Router": {
        "Protocol": "weave",
        "ProtocolMinVersion": 1,
        "ProtocolMaxVersion": 2,
        "Encryption": False,
        "PeerDiscovery": True,
        "Name": KUBE_0,
        "NickName": "kube-0",
        "Peers": [
            {
                "Name": KUBE_0,
                "NickName": "kube-0",
                "Connections": [
                    link(KUBE_1, "10.10.95.206:6783"),
                    link(KUBE_2, "10.10.95.207:40001", out=False, established=False),
                ],
            },
            {"Name": KUBE_1, "NickName": "kube-1", "Connections": []},
        ],
        "Connections": [
            connection("10.10.95.206:6783", "established", f"sleeve {KUBE_1}(kube-1)", mtu=1438),
            connection(
                "10.10.95.207",
                "pending",
                f"encrypted   sleeve {KUBE_2}(kube-2)",
                mtu=1414,
                encrypted=True,
            ),
            connection("10.10.95.208:6783", "connecting", ""),
        ],
        "Targets": ["10.10.95.206", "10.10.95.207"],
        "TrustedSubnets": [],
    },
    "IPAM": {
        "Paxos": None,
        "Range": "10.32.0.0/12",
        "RangeNumIPs": 1 << 20,
        "ActiveIPs": 3,
        "DefaultSubnet": "10.32.0.0/12",
        "Entries": [
            entry("10.32.0.0", 1 << 18, KUBE_0),
            entry("10.36.0.0", 1 << 18, KUBE_2, known=False),
            entry("10.40.0.0", 1 << 18, KUBE_0),
            entry("10.44.0.0", 1 << 18, KUBE_1),
        ],
        "PendingAllocates": [],
    },
}


@pytest.mark.parametrize(
    ("part", "text"),
    [
        (
            "",
            "        Version: 2.8.1 (version check update disabled)\n"
            "\n"
            "        Service: router\n"
            "       Protocol: weave 1..2\n"
            "           Name: ce:31:e0:06:45:1a(kube-0)\n"
            "     Encryption: disabled\n"
            "  PeerDiscovery: enabled\n"
            "        Targets: 2\n"
            "    Connections: 3 (1 established, 1 pending, 1 connecting)\n"
            "          Peers: 2 (with 1 established, 1 pending connections)\n"
            " TrustedSubnets: none\n"
            "\n"
            "        Service: ipam\n"
            "         Status: ready\n"
            "          Range: 10.32.0.0/12\n"
            "  DefaultSubnet: 10.32.0.0/12\n",
        ),
        (
            "connections",
            "-> 10.10.95.206:6783     established sleeve 7e:2f:91:0c:d4:33(kube-1) mtu=1438\n"
            "<- 10.10.95.207          pending     encrypted   sleeve 4a:90:1b:77:e2:08(kube-2) "
            "encrypted=truemtu=1414\n"
            "-> 10.10.95.208:6783     connecting   \n",
        ),
        (
            "peers",
            "ce:31:e0:06:45:1a(kube-0)\n"
            "   -> 10.10.95.206:6783     7e:2f:91:0c:d4:33(kube-1)             established\n"
            "   <- 10.10.95.207:40001    4a:90:1b:77:e2:08(kube-2)             pending\n"
            "7e:2f:91:0c:d4:33(kube-1)\n",
        ),
        (
            "ipam",
            "ce:31:e0:06:45:1a(kube-0)               524288 IPs (50.0% of total) (3 active)\n"
            "7e:2f:91:0c:d4:33(kube-1)               262144 IPs (25.0% of total) \n"
            "4a:90:1b:77:e2:08(kube-2)               262144 IPs (25.0% of total) - unreachable!\n",
        ),
        ("targets", "10.10.95.206\n10.10.95.207\n"),
    ],
)
def test_status_output(part: str, text: str) -> None:
    assert TEXTS[part](REPORT) == text


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"Entries": []}, "idle"),
        (
            {"Entries": [], "Paxos": {"Elector": True, "KnownNodes": 1, "Quorum": 2}},
            "awaiting consensus (quorum: 2, known: 1)",
        ),
        ({"Entries": [], "Paxos": {"Elector": False}}, "priming"),
        ({"PendingAllocates": ["pod"]}, "waiting for IP(s) to become available"),
        (
            {"Entries": [entry("10.32.0.0", 1 << 20, KUBE_1, known=False)]},
            "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead",
        ),
        ({}, "ready"),
    ],
)
def test_states_of_address_allocation(change: dict[str, Any], text: str) -> None:
    assert ipam_status({**REPORT["IPAM"], **change}) == text
