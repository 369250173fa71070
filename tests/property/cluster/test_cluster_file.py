"""Any text loads as a cluster or is rejected: the user's file, other tools' files, our records."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from tests.support.effort import examples
from tests.support.strategies import UNICODE

WORDS = """
10.2.0.0/16 10.0.0.0/0 172.17.4.9 0.0.0.0/32 255.255.255.255/31 1-2 auto flannel calico gossip
weave vxlan host-gw Always a=b:NoExecute
"""
SCALARS = (
    st.none()
    | st.booleans()
    | st.integers(-2, 1 << 70)
    | st.floats()
    | st.text(UNICODE, max_size=6)
    | st.sampled_from(WORDS.split())
)


def around(fields: str, values: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    """Some of the known fields, with values that may be of any kind."""
    return st.dictionaries(st.sampled_from(fields.split()), values, max_size=5)


LISTS = st.lists(SCALARS, max_size=3)
NETWORK = around(
    "type podCIDR subnetLen backend blockSize ipipMode vxlanMode asNumber "
    "natOutgoing nodeToNodeMesh bgpPort bfd bmp mrtMessages birdDialect",
    SCALARS | LISTS | around("interval multiplier", SCALARS),
)
PLACE = around("ip cidr gateway endpoints user password cacert", SCALARS | LISTS)
NODE = around(
    "name ip gateway labels taints",
    SCALARS | LISTS | st.dictionaries(SCALARS, SCALARS, max_size=2),
)
CLUSTER = st.fixed_dictionaries(
    {},
    optional={
        "name": SCALARS,
        "network": NETWORK | SCALARS,
        "serviceCIDR": SCALARS,
        "nodePortRange": SCALARS,
        "nodeNetwork": PLACE | SCALARS,
        "controlPlane": PLACE | SCALARS,
        "etcd": PLACE | SCALARS,
        "dockerBridge": SCALARS,
        "controlTraffic": SCALARS,
        "nodes": st.integers(-1, 5) | st.lists(NODE | SCALARS, max_size=3),
    },
)
KIND = st.fixed_dictionaries(
    {"kind": st.just("Cluster"), "apiVersion": st.just("kind.x-k8s.io/v1alpha4")},
    optional={
        "name": SCALARS,
        "nodes": SCALARS | st.lists(SCALARS | around("role labels image", SCALARS | LISTS)),
        "networking": SCALARS | around("podSubnet serviceSubnet disableDefaultCNI", SCALARS),
    },
)
FEW = st.integers(-1, 4)
K3D = st.fixed_dictionaries(
    {"kind": st.just("Simple"), "apiVersion": st.just("k3d.io/v1alpha5")},
    optional={
        "metadata": SCALARS | around("name", SCALARS),
        "servers": FEW | st.text(UNICODE, max_size=2),
        "agents": FEW | st.none(),
        "subnet": SCALARS,
        "options": SCALARS | around("k3s k3d", SCALARS | around("extraArgs", SCALARS | LISTS)),
    },
)


def is_read_or_refused(text: str) -> None:
    with contextlib.suppress(UsageError):
        assert load_spec(text).nodes


@settings(max_examples=examples(150))
@given(CLUSTER | KIND | K3D | SCALARS | LISTS)
def test_any_document_loads_as_a_cluster_or_is_rejected(document: Any) -> None:
    is_read_or_refused(json.dumps(document))


@settings(max_examples=examples(100))
@given(st.text(alphabet="{}[]:-,&*!|>'\"%@`#?\n\t ab01\x00\x85\ufeff\ud800", max_size=40))
def test_any_text_loads_as_a_cluster_or_is_rejected(text: str) -> None:
    is_read_or_refused(text)
