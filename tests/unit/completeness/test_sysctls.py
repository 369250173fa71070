"""Every sysctl of a node is compared with Linux, or has another test of its effect."""

from __future__ import annotations

import re
from typing import Final

from tests.support.net.same_scripts import on_node
from tests.support.net.sysctl_cases import CASES
from tests.support.paths import ROOT

_EFFECTS: Final = "unit/emulator/net/sysctl/test_effects.py"
_CONNTRACK: Final = "unit/emulator/net/sysctl/test_conntrack_effects.py"
_GLOBAL: Final = "Linux has one value for all namespaces"
_KEEPALIVE: Final = "no program on both sides enables keepalives without setting their times"
# Settings without a script, by a pattern of the name: the reason, and the test that observes them.
ELSEWHERE: Final = {
    r"core\.somaxconn": ("no program on both sides listens without accepting", _EFFECTS),
    r"ipv4\.conf\.\w+\.log_martians": ("the kernel log belongs to the whole machine", _EFFECTS),
    r"ipv4\.neigh\.default\.\w+": (_GLOBAL, _EFFECTS),
    r"ipv4\.neigh\.e0\.gc_stale_time": ("it applies above the global gc_thresh1", _EFFECTS),
    r"ipv4\.tcp_keepalive_\w+": (_KEEPALIVE, _EFFECTS),
    r"ipv4\.tcp_wmem": ("Linux exceeds the limit by up to one super-segment", _EFFECTS),
    r"ipv6\.neigh\.e0\.gc_stale_time": ("it applies above the global gc_thresh1", _EFFECTS),
    r"netfilter\.nf_conntrack_(max|buckets)": (_GLOBAL, _CONNTRACK),
    r"netfilter\.nf_conntrack_count": ("it is read-only", _CONNTRACK),
    r"netfilter\.nf_conntrack_generic_timeout": ("Linux needs a tunnel module", _CONNTRACK),
    r"netfilter\.nf_conntrack_tcp_be_liberal": (
        "it needs crafted segments, with which this test compares it with Linux",
        "interop/net/test_netfilter_kernel_parity.py",
    ),
    r"netfilter\.nf_log_all_netns": (
        _GLOBAL,
        "unit/emulator/net/netfilter/test_log_and_mss_targets.py",
    ),
}


def test_every_listed_sysctl_has_a_script_or_a_reason() -> None:
    names = on_node("sysctl -aN")[1].replace(".lo.", ".e0.").split()
    listed = {name.removeprefix("net.") for name in names}
    compared = {case.name for case in CASES}
    assert compared <= listed
    for name in sorted(listed - compared):
        tests = [test for pattern, (_, test) in ELSEWHERE.items() if re.fullmatch(pattern, name)]
        assert tests, f"{name} needs a line in sysctl_scripts.txt"
        key = name.rpartition(".")[2]
        assert key in (ROOT / "tests" / tests[0]).read_text(), name
