"""Every field of Calico's resources has its effect or draws a warning."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from podwire.agents import calico
from podwire.agents.calico.resources.admission import admit
from podwire.agents.calico.resources.effective_fields import EFFECTIVE, warnings_about
from podwire.agents.calico.resources.kinds import new_resource


@pytest.mark.parametrize(
    ("kind", "spec", "fields"),
    [
        ("FelixConfiguration", {"wireguardEnabled": True, "ipipMTU": 1400}, "wireguardEnabled"),
        (
            "FelixConfiguration",
            {"bpfEnabled": True, "natPortRange": "1:2"},
            "bpfEnabled natPortRange",
        ),
        ("FelixConfiguration", {"xdpEnabled": True}, "xdpEnabled"),
        ("FelixConfiguration", {"bpfEnabled": False, "logSeverityScreen": "Info", "a": None}, ""),
        ("BGPConfiguration", {"bindMode": "NodeIP", "asNumber": 65000}, "bindMode"),
        ("BGPFilter", {"exportV6": [{"action": "Accept"}]}, "exportV6"),
        ("IPPool", {"cidr": "10.0.0.0/16", "ipip": {"enabled": True}}, "ipip"),
        ("Node", {"bgp": {"asNumber": 1, "ipv6Address": "fd00::1/64"}}, "bgp.ipv6Address"),
        ("KubeControllersConfiguration", {"controllers": {"node": {}}}, "controllers"),
        ("Tier", {"defaultAction": "Pass"}, "defaultAction"),
    ],
)
def test_fields_without_effect_are_named(kind: str, spec: dict[str, Any], fields: str) -> None:
    assert admit(new_resource(kind, "default", spec), None, ()).warnings == tuple(
        f"{kind} default: spec.{field} is not emulated and has no effect"
        for field in fields.split()
    )


@pytest.mark.parametrize(
    ("kind", "name", "spec", "text"),
    [
        ("FelixConfiguration", "mine", {"ipipMTU": 1400}, "only the names 'default' and"),
        ("IPPool", "six", {"cidr": "fd00::/64"}, "IPv6 pools are not emulated"),
        ("IPPool", "lb", {"allowedUses": ["LoadBalancer"]}, "LoadBalancer is not emulated"),
        ("BGPPeer", "six", {"peerIP": "fd00::1"}, "IPv6 peers are not emulated"),
        ("IPAMConfiguration", "default", {"strictAffinity": True}, "calicoctl ipam configure"),
    ],
)
def test_names_and_values_without_effect(
    kind: str, name: str, spec: dict[str, Any], text: str
) -> None:
    (warning,) = warnings_about(new_resource(kind, name, spec))
    assert text in warning


def test_each_effective_field_is_used_by_more_than_validation() -> None:
    root = Path(calico.__file__).parent
    code = "".join(
        path.read_text()
        for path in root.rglob("*.py")
        if path.relative_to(root).parts[0] != "resources" or path.name == "unenforced.py"
    )
    # The rule lists of a BGPFilter are read as f"{direction}V4".
    paths = {path for kind, paths in EFFECTIVE.items() if kind != "BGPFilter" for path in paths}
    assert [path for path in paths if f'"{path.rpartition(".")[2]}"' not in code] == []
