"""A package written for a released version keeps its network, image and subcommand."""

from __future__ import annotations

import functools
import os
import sys
from pathlib import Path

import pytest

from tests.released.checkout import THIS, Checkout
from tests.released.write import cluster

PACKAGES = sorted(Path(__file__).parent.glob("interface-*/package"))

pytestmark = pytest.mark.e2e


@pytest.fixture(params=PACKAGES, ids=lambda path: path.parent.name)
def product(request: pytest.FixtureRequest, tmp_path: Path) -> Checkout:
    """This version, with the package installed."""
    checkout = Checkout(THIS, tmp_path)
    checkout.env["PYTHONPATH"] += f"{os.pathsep}{request.param}"
    return checkout


def test_its_entry_points_work_in_a_cluster(product: Checkout) -> None:
    with cluster(product, "--network", "static", "--nodes", "2") as kubeconfig:
        kubectl = functools.partial(product.run, "kubectl", "--kubeconfig", kubeconfig)
        assert product.podwire("staticctl", "network") == "static\n"
        placed = '{"spec": {"nodeName": "node-1"}}'
        kubectl("run", "fortune", "--image=acme/fortune", "--overrides", placed)
        kubectl("wait", "--for=condition=Ready", "pod/fortune", "--timeout=60s")
        ip = kubectl("get", "pod/fortune", "-o", "jsonpath={.status.podIP}")
        assert product.podwire("exec", "node-0", "--", "curl", "-s", ip) == "You will go far.\n"


def test_a_later_built_in_subcommand_does_not_hide_its_own(product: Checkout) -> None:
    info = product.room / "packages/alias-1.0.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Name: alias\nVersion: 1.0\n")
    entries = "".join(f"{name} = staticctl\n" for name in ("list", "kubectl", "status"))
    (info / "entry_points.txt").write_text(f"[podwire.verbs]\n{entries}")
    product.env["PYTHONPATH"] += f"{os.pathsep}{info.parent}"
    own = product.podwire("staticctl", "--help").split()
    for name, is_replaced in (("list", True), ("kubectl", True), ("status", False)):
        words = product.podwire(name, "--help").replace(name, "staticctl").split()
        assert (words == own) == is_replaced
    assert " ".join(product.podwire("--help").split()).count("replaces the built-in") == 2


def test_its_tests_pass(product: Checkout) -> None:
    package = product.env["PYTHONPATH"].rpartition(os.pathsep)[2]
    options = ("-q", "-c", os.devnull, "-p", "no:cacheprovider")
    output = product.run(sys.executable, "-P", "-m", "pytest", *options, f"{package}/scenarios.py")
    assert "2 passed" in output
