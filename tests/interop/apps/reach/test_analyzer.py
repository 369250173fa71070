"""``podwire reach`` agrees with network-config-analyzer on random policies.

``PODWIRE_TEST_REACH_SETS=200`` compares more sets.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest
import yaml

import podwire
from tests.support.reach import analyzer
from tests.support.reach.manifests import random_set

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.skipif(
    not analyzer.PROGRAM.exists(), reason="needs network-config-analyzer: run .ci/install-peers"
)


@pytest.mark.thorough("1", "2", "3", "4", "5")
@pytest.mark.parametrize("seed", range(int(os.environ.get("PODWIRE_TEST_REACH_SETS", "6"))))
def test_random_policies_give_the_analyzers_connections(seed: int, tmp_path: Path) -> None:
    path = tmp_path / "input.yaml"
    path.write_text(yaml.safe_dump_all(random_set(seed)))

    count, differences = analyzer.differences(podwire.reach(path), analyzer.run_analyzer(path))

    assert count > 5000
    assert differences[:10] == []
