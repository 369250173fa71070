"""A Calico cluster on a real etcd."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from tests.e2e.networks.test_calico_components import check_it_works
from tests.support.etcd.etcd_servers import NO_REAL_ETCD, real_etcd_binary
from tests.support.etcd.real_etcd import RealEtcd
from tests.support.networks.calico_e2e import calico, cluster_file

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_calico_works_on_a_real_etcd_with_the_very_same_keys(home: Path, tmp_path: Path) -> None:
    binary = real_etcd_binary()
    if binary is None:
        pytest.skip(NO_REAL_ETCD)
    etcd = RealEtcd(binary, tmp_path)
    etcd.start()
    cluster = calico(home, "re")
    try:
        cluster.up("--etcd-endpoints", etcd.endpoint, text=cluster_file("ac"))
        check_it_works(cluster)
        keys = etcd.ctl("get", "--prefix", "/calico/ipam/v2", "--keys-only")[1].split()
        blocks = [key for key in keys if "/assignment/ipv4/block/" in key]
        claims = [key for key in keys if "/host/a/ipv4/block/" in key]
        assert (len(blocks), len(claims)) == (2, 1)
        found = etcd.ctl("get", blocks[0], "--print-value-only")[1]
        assert json.loads(found)["affinity"] in ("host:a", "host:c")
        cluster.down()
    finally:
        etcd.kill()
