"""Single components with a copy of the credentials that lacks the CA's key."""

import dataclasses
import logging

import pytest

from podwire.cli.components.node import kubelet_certificate
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state.issuance import write_credentials
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.certificates import make_key

LOG = logging.getLogger(__name__)


@pytest.fixture
def plan(tmp_path):
    plan = make_plan(load_spec(None), tmp_path, 9)
    write_credentials(plan)
    return plan


def contents(plan):
    return {each.name: each.read_bytes() for each in plan.pki.iterdir()}


def test_a_node_uses_an_existing_certificate_or_fails(plan):
    planned = plan.nodes[0]
    moved = dataclasses.replace(planned, host="192.0.2.1")
    own = kubelet_certificate(plan, moved, LOG)
    (plan.pki / "ca.key").unlink()
    before = contents(plan)
    assert kubelet_certificate(plan, moved, LOG) == own
    assert kubelet_certificate(plan, planned, LOG).cert.name == "kubelet.crt"
    with pytest.raises(UsageError, match=r"ca\.key is missing, .* valid for 192\.0\.2\.2"):
        kubelet_certificate(plan, dataclasses.replace(planned, host="192.0.2.2"), LOG)
    assert contents(plan) == before


@pytest.mark.parametrize("name", ["ca.key", "front-proxy-ca.key"])
@pytest.mark.parametrize("harm", [lambda path: path.unlink(), make_key], ids=["missing", "other"])
def test_a_control_plane_never_replaces_a_ca(plan, name, harm):
    harm(plan.pki / name)
    before = contents(plan)
    with pytest.raises(UsageError, match=f"{name} (is missing|does not belong to)"):
        write_credentials(plan)
    assert contents(plan) == before
