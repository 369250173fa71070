"""What clusters of one process share of their credentials, and what they do not."""

from __future__ import annotations

import dataclasses
import datetime
from typing import TYPE_CHECKING

import pytest
from cryptography import x509

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state import issuance
from podwire.cluster.state.credentials import ADMIN, Basis, Credentials
from podwire.cluster.state.issuance import write_credentials

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan

NOW = datetime.datetime.now(datetime.UTC)


def plan_of(home: Path, name: str, *, is_disposable: bool = True) -> ClusterPlan:
    (home / name / "pki").mkdir(parents=True)
    plan = make_plan(load_spec("", name=name), home / name, 40)
    return dataclasses.replace(plan, is_disposable=is_disposable)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A home whose clusters have a basis."""
    home = tmp_path / "home"
    (folder := tmp_path / "first").mkdir()
    Credentials.make(
        folder, cluster="first", server="https://h", api_names=["h"], kubelet_hosts=[], now=NOW
    )
    monkeypatch.setattr(issuance, "_basis", Basis.of(folder, home, NOW))
    return home


def certificate(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def test_clusters_share_one_authority_but_have_separate_keys(home: Path) -> None:
    one, other = (write_credentials(plan_of(home, name)) for name in ("one", "other"))
    assert one.ca.read_bytes() == other.ca.read_bytes()
    for made in (one, other):
        for server in (made.apiserver, made.kubelet):
            certificate(server.cert).verify_directly_issued_by(certificate(made.ca))
    # The API server signs tokens with it.
    assert one.apiserver.key.read_bytes() != other.apiserver.key.read_bytes()
    assert one.token(ADMIN) != other.token(ADMIN)


def test_other_clusters_have_separate_authorities(home: Path, tmp_path: Path) -> None:
    made = [
        write_credentials(plan)
        for plan in (
            plan_of(home, "test"),
            plan_of(home, "lasting", is_disposable=False),
            plan_of(tmp_path / "another-user", "test"),
        )
    ]
    assert len({each.ca.read_bytes() for each in made}) == 3
