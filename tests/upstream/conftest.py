"""One cluster with the real control plane, Calico and RBAC, for all tests here that CI runs.

Its start takes ten seconds.  Each test uses a separate namespace, and leaves no fault behind.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire import Cluster
from tests.e2e.conftest import home
from tests.support.harness import Podwire
from tests.support.upstream import server_directory

if TYPE_CHECKING:
    from collections.abc import Iterator

__all__ = ["home"]


@pytest.fixture(scope="package")
def shared() -> Iterator[Cluster]:
    directory = server_directory()
    cluster = Cluster(nodes=2, clients=1, network="calico", rbac=True, kubernetes=directory).start()
    yield cluster
    cluster.stop()


@pytest.fixture(scope="package")
def cluster(shared: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Podwire:
    """The command line and kubectl for the shared cluster."""
    podwire = Podwire(shared.kubeconfig.parents[1], shared.name)
    podwire.env["HOME"] = str(tmp_path_factory.mktemp("user"))
    podwire.env["KUBECONFIG"] = str(shared.kubeconfig)
    return podwire
