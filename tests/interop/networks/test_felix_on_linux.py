# ruff: noqa: E501 - the program inside the namespace is one text
"""felix's sets and rules are accepted, printed and enforced by a real kernel as by ours."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.felix.core.tables import restore_text
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.resources.validation.resource import prepare
from podwire.emulator.base.memo import Memo
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables_save
from podwire.emulator.net.stack.netfilter.rules import Table
from tests.support.networks.calico_policy_world import PODS, PolicyNode, address_of, in_family

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root to make network namespaces"),
    pytest.mark.skipif(
        any(shutil.which(tool) is None for tool in ("iptables-restore", "ipset", "unshare", "ip")),
        reason="needs iptables, ipset, unshare and ip",
    ),
]

WEB, API = {"selector": "app == 'web'"}, {"selector": "app == 'api'"}
POLICIES = [
    new_resource(
        "NetworkPolicy",
        "knp.default.api",
        {
            "selector": "app == 'api'",
            "order": 1000.0,
            "types": ["Ingress"],
            "ingress": [
                {
                    "action": "Allow",
                    "protocol": "UDP",
                    "source": WEB,
                    "destination": {"ports": ["dns", 443, "8000:8100"]},
                }
            ],
        },
        namespace="shop",
    ),
    new_resource(
        "GlobalNetworkPolicy",
        "default.bank",
        {
            "namespaceSelector": "team == 'b'",
            "order": 10,
            "types": ["Ingress", "Egress"],
            "ingress": [
                {"action": "Deny", "source": {"nets": ["192.168.0.2/32", "10.0.0.0/8"]}},
                {"action": "Log", "protocol": "UDP", "destination": {"ports": [443]}},
                {
                    "action": "Allow",
                    "protocol": "UDP",
                    "source": {"notSelector": "app == 'web'"},
                    "destination": {"notPorts": [80]},
                },
            ],
            "egress": [
                {
                    "action": "Allow",
                    "protocol": "UDP",
                    "source": {},
                    "destination": {
                        "nets": ["192.168.0.0/24", "172.17.0.0/16"],
                        "notNets": ["192.168.0.2/32"],
                        "ports": [53, 443],
                    },
                },
                {"action": "Pass", "protocol": "ICMP", "icmp": {"type": 8}},
            ],
        },
    ),
]
FLOWS = [
    (src, dst, port)
    for src in (*PODS, "host")
    for dst in (*PODS, "host")
    for port in (53, 80, 443, 8080)
    if src != dst
]
# Runs in new network and mount namespaces: a node with pods as Calico wires them.
NODE_PROGRAM = r"""
import ctypes, json, os, select, socket, subprocess, sys
job = json.load(sys.stdin)
libc = ctypes.CDLL(None, use_errno=True)
def sh(text, **more):
    return subprocess.run(text, shell=True, check=True, capture_output=True, text=True, **more).stdout
sh("mount -t tmpfs tmpfs /run && mkdir -p /run/netns /var/run/netns")
six = job["version"] == 6
family, iptables = (socket.AF_INET6, "ip6tables") if six else (socket.AF_INET, "iptables")
no_dad = "sysctl -qw net.ipv6.conf.default.accept_dad=0" if six else "true"
sh(f"{no_dad}; ip link set lo up; ip link add u0 type veth peer name u1; ip link set u1 up;"
   f"ip link set u0 up; ip addr add {job['node']}/24 dev u0; ip route add default via {job['gateway']};"
   "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0" + " net.ipv6.conf.all.forwarding=1" * six)
for name, (address, cali) in job["pods"].items():
    sh(f"ip netns add {name}; ip netns exec {name} {no_dad}; ip link add {cali} type veth peer name eth0 netns {name};"
       f"ip link set {cali} address ee:ee:ee:ee:ee:ee up; sysctl -qw net.ipv4.conf.{cali}.proxy_arp=1"
       f" net.ipv4.neigh.{cali}.proxy_delay=0 net.ipv4.conf.{cali}.rp_filter=0;"
       f"ip route add {address} dev {cali} scope link;"
       f"ip -n {name} link set lo up; ip -n {name} link set eth0 up;"
       f"ip -n {name} addr add {address} dev eth0; ip -n {name} route add 169.254.1.1 dev eth0;"
       f"ip -n {name} route add default dev eth0 via " + ("fe80::ecee:eeff:feee:eeee" if six else "169.254.1.1"))
    # The kernel adds link-local addresses some time after the carrier.
    while six and "fe80" not in sh(f"ip addr show dev {cali} -tentative") or six and "fe80" not in sh(f"ip -n {name} addr show -tentative"):
        pass
sh("ipset restore", input=job["sets"])
for text in job["rules"]:
    sh(f"{iptables}-restore --noflush", input=text)
saved = sh(f"{iptables}-save")
own = os.open("/proc/self/ns/net", os.O_RDONLY)
def inside(name):
    fd = own if name == "host" else os.open(f"/run/netns/{name}", os.O_RDONLY)
    if libc.setns(fd, 0):
        raise OSError(ctypes.get_errno(), name)
listening = {}
for name in [*job["pods"], "host"]:
    inside(name)
    for port in job["ports"]:
        sock = listening[name, port] = socket.socket(family, socket.SOCK_DGRAM)
        sock.bind(("", port))
        sock.setblocking(False)
senders = []
for number, (src, dst, port) in enumerate(job["flows"]):
    inside(src)
    sock = socket.socket(family, socket.SOCK_DGRAM)
    address = job["node"] if dst == "host" else job["pods"][dst][0]
    try:
        sock.sendto(b"%d" % number, (address, port))
    except OSError:
        pass
    senders.append(sock)
got = []
while select.select(list(listening.values()), [], [], 0.5)[0]:
    for sock in listening.values():
        try:
            got.append(int(sock.recv(99)))
        except BlockingIOError:
            pass
json.dump({"saved": saved, "got": sorted(got)}, sys.stdout)
"""


def comparable(text: str) -> str:
    """Without dates, and the counters of policies, which nf_tables does not keep."""
    text = re.sub(r" on \w+ \w+ .*\d{4}$", "", text, flags=re.M)
    return re.sub(r"^(:\S+ \S+) \[\d+:\d+\]$", r"\1", text, flags=re.M)


@pytest.mark.parametrize("version", [4, 6])
def test_a_real_kernel_accepts_prints_and_enforces_felix_rules_as_ours_does(version: int) -> None:
    ours = PolicyNode(version)
    text = in_family(json.dumps(POLICIES), version)
    if version == 6:
        text = text.replace('"ICMP"', '"ICMPv6"')
    policies = [prepare(policy) for policy in json.loads(text)]
    ours.install(policies)
    netfilter = ours.root.netfilter.of(version)
    state = read_state(ours.items(policies), "kube-0", version=version)
    desired = compute(state)
    family = "inet6" if version == 6 else "inet"
    job = {
        "version": version,
        "node": address_of("host", version),
        "gateway": in_family("172.17.4.1", version),
        "pods": {name: (address_of(name, version), f"cali{PODS[name][2]:011d}") for name in PODS},
        "ports": [53, 80, 443, 8080],
        "flows": FLOWS,
        "sets": "".join(
            f"create {name} {each.kind} family {family}\n"
            + "".join(f"add {name} {m}\n" for m in each.members)
            for name, each in desired.sets.items()
        ),
        "rules": [
            restore_text(Table(name), name, rules, Memo(), insert=True)
            for name, rules in desired.tables.items()
        ],
    }
    done = subprocess.run(
        ["unshare", "--net", "--mount", sys.executable, "-c", NODE_PROGRAM],
        input=json.dumps(job),
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    answer = json.loads(done.stdout)
    expected = [
        number
        for number, (src, dst, port) in enumerate(FLOWS)
        if ours.passes(src, dst, "UDP", port)
    ]
    assert [FLOWS[n] for n in answer["got"]] == [FLOWS[n] for n in expected]
    assert 10 < len(expected) < len(FLOWS) - 10
    saved = run_iptables_save(netfilter).stdout
    assert comparable(answer["saved"]) == comparable(saved)
