"""The rows of the table, by name.  A name begins with the interface that the row uses."""

from __future__ import annotations

from typing import Final

from tests.bench.features.rows import clusters, commands, objects, programs, shells, suites, traffic

FEATURES: Final = {
    feature.name: feature
    for module in (traffic, programs, objects, clusters, suites, commands, shells)
    for feature in module.FEATURES
}
