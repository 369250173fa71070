"""How the zygote is notified of nodes that have joined and left."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.supervisor.membership import changes

if TYPE_CHECKING:
    from pathlib import Path


def test_a_node_with_a_changed_name_or_address_is_a_new_node(tmp_path: Path) -> None:
    before = make_plan(load_spec("nodes: 3"), tmp_path, 7)
    assert changes(before, before) is None
    first, second, third = before.nodes
    replaced = replace(before, nodes=(first, second, third))
    assert changes(before, replaced) == {"left": [], "joined": []}
    renamed = replace(second, spec=replace(second.spec, name="late"))
    moved = replace(third, host=second.host)
    found = changes(before, replace(before, nodes=(first, renamed, moved)))
    assert found is not None
    assert found["left"] == ["node-1", "node-2"]
    assert [node["name"] for node in found["joined"]] == ["late", "node-2"]
