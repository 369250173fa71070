"""Which tests need a cluster whose nodes have the default names."""

from __future__ import annotations

import pytest

from podwire.testing.attached.named_nodes import missing_nodes

COMPOSE = ("kube-0", "kube-1")


@pytest.mark.parametrize(
    ("source", "nodes", "expected"),
    [
        ("async def test_it(): cut('node-0', 'node-1')", COMPOSE, ["node-0", "node-1"]),
        ("def test_it(): cut('node-0,node-1')", (*COMPOSE, "node-1"), ["node-0"]),
        ("POD = 'nodeName: node-1'", COMPOSE, ["node-1"]),
        ("def helper(): crash('node-1')", COMPOSE, ["node-1"]),
        ("def test_other(): crash('node-1')", COMPOSE, []),
        ("def test_it(): 'Like node-0.'  # or node-1", COMPOSE, []),
        ("def test_it(): get('redis-node-0')", COMPOSE, []),
        ("def test_it(): cut('kube-0', 'node-1')", COMPOSE, []),
        ("def test_it(): add_node('node-1')", ("node-0",), []),
    ],
)
def test_only_the_strings_that_a_test_can_use_count(
    source: str, nodes: tuple[str, ...], expected: list[str]
) -> None:
    assert missing_nodes(source, "test_it", nodes) == expected
