"""A configuration draws a warning exactly if the real bridge plugin rejects it."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from podwire.agents.cni.conf import parse_conf

PLUGINS = Path("/usr/lib/cni")
# Runs the plugin in a new network namespace, for a pod in a second one.
ADD = """
exec 3</proc/self/ns/net
CNI_NETNS=/proc/self/fd/3 exec unshare --net "$CNI_PATH/bridge"
"""

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.skipif(not (PLUGINS / "bridge").exists(), reason="needs CNI's plugins"),
]


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"mtu": 1400, "isGateway": True, "ipMasq": None, "capabilities": {"ips": False}},
        {"name": "my_net-1.0", "cniVersion": "0.3.1"},
        {"subnet": "fd00:1::/64"},
        {"mtu": "1400"},
        {"mtu": 1400.0},
        {"mtu": True},
        {"isGateway": "true"},
        {"hairpinMode": 1},
        {"cniVersion": "1.0"},
        {"name": "my net"},
        {"name": "-net"},
        {"capabilities": {"portMappings": "true"}},
        {"capabilities": ["portMappings"]},
        {"subnet": "10.244.0.129/25"},
        {"subnet": "fd00:1::1/64"},
    ],
    ids=json.dumps,
)
def test_a_warning_means_that_the_real_plugin_fails(fields: dict[str, Any], tmp_path: Path) -> None:
    ranges = [[{"subnet": fields.get("subnet", "10.244.0.128/25")}]]
    ipam = {"type": "host-local", "dataDir": str(tmp_path), "ranges": ranges}
    text = json.dumps({"cniVersion": "1.0.0", "name": "n", "type": "bridge", "ipam": ipam} | fields)
    variables = {"CNI_COMMAND": "ADD", "CNI_CONTAINERID": "pod", "CNI_IFNAME": "eth0"}
    real = subprocess.run(
        ["unshare", "--net", "sh", "-c", ADD],
        input=text,
        env=os.environ | variables | {"CNI_PATH": str(PLUGINS)},
        capture_output=True,
        text=True,
    )
    warnings = parse_conf(text, "10-n.conf").warnings
    assert len(warnings) == bool(real.returncode), (warnings, real.stdout, real.stderr)
