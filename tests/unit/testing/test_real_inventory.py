"""Reading the type and the name of what a real API server has stored."""

from __future__ import annotations

import pytest

from podwire.emulator.kube.client.resource import NODES, SERVICES
from podwire.testing.shared_cleanup.real_inventory import address_of, type_of


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (b"k8s\0\n\x15\n\x07apps/v1\x12\nDeployment\x12\x02\n\0", ("apps/v1", "Deployment")),
        (b'{"apiVersion": "a.test/v1", "kind": "Widget"}', ("a.test/v1", "Widget")),
        (b"k8s\0", None),
        (b"k8s\0\x12\x07\n\x02v1\x12\x01A", None),
        (b'{"Network": "10.2.0.0/16"}', None),
        (b"[]", None),
        (b"\xff", None),
    ],
)
def test_the_type_is_read_from_protobuf_and_json(value, expected):
    assert type_of(value) == expected


def test_a_key_ends_with_the_namespace_and_name():
    assert address_of("/registry/services/specs/shop/web", SERVICES) == ("shop", "web")
    assert address_of("/registry/minions/node-0", NODES) == ("", "node-0")
