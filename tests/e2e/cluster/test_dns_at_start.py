"""``up`` and ``start`` return when names resolve, and say so if they do not."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

LOOKUP = ("dig", "+short", "+tries=1", "@10.3.0.10", "kubernetes.default.svc.cluster.local")
# It is ready, but knows no names.
COREFILE = {"data": {"Corefile": ".:53 {\n  ready\n  health\n}\n"}}


def test_a_start_waits_for_dns_unless_it_is_broken(tmp_path: Path) -> None:
    podwire = Podwire(tmp_path, f"dns{os.getpid()}")
    podwire.dns = True
    try:
        for start in (("up", "--nodes", "2", "--detach"), ("start",)):
            podwire.podwire("stop", check=False)
            assert "cluster DNS" not in podwire.podwire(*start).err
            for node in ("node-0", "node-1"):
                assert podwire.node(node, *LOOKUP).out == "10.3.0.1\n"
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        podwire.kubectl("-n", "kube-system", "patch", "cm/coredns", "-p", json.dumps(COREFILE))
        podwire.podwire("stop")
        assert "Warning: cluster DNS is not ready: " in podwire.podwire("start").err
        assert podwire.status()["up"]
    finally:
        podwire.podwire("down")
