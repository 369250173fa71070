"""A control plane can alternate between the clusters of two etcds under one name."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.write import serving
from tests.support.harness import wait_for
from tests.support.loopback import OWN_PREFIX

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SERVER = f"{OWN_PREFIX}.0.102"


def network_of_a_run(checkout: Checkout, etcd: str, *options: str) -> str:
    """Run a control plane until it is ready, and return its pod network."""

    def is_ready() -> bool:
        status = checkout.attempt("status", "-o", "json").out
        return bool(status and (json.loads(status)["controlplane"] or {}).get("ready"))

    addresses = (f"--etcd-endpoints=http://{etcd}", f"--server={SERVER}")
    with checkout.running("controlplane", *addresses, *options):
        wait_for("the control plane is ready", is_ready)
        return str(json.loads(checkout.attempt("status", "-o", "json").out)["network"])


def test_the_last_network_is_kept_only_for_its_own_etcd(tmp_path: Path) -> None:
    product = Checkout(THIS, tmp_path)
    with serving(product, tmp_path / "a") as first, serving(product, tmp_path / "b") as second:
        assert network_of_a_run(product, first) == "flannel"
        assert network_of_a_run(product, second, "--network=gossip") == "gossip"
        assert network_of_a_run(product, second) == "gossip"
        assert network_of_a_run(product, first) == "flannel"
