"""Clusters that start while the previous test runs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.testing import cluster_pool
from podwire.testing.cluster_pool import ClusterPool
from podwire.testing.serving.supervision import Supervision

if TYPE_CHECKING:
    from pathlib import Path


class Recorded:
    """A fake podwire.Cluster that records what is done with each instance."""

    told: ClassVar[list[str]] = []
    fails = False

    def __init__(self, **settings: Any) -> None:
        self.name = f"{len({word.split()[0] for word in self.told})}:{settings.get('nodes')}"
        self._supervision = Supervision()
        self._tell("made")

    def _tell(self, what: str) -> None:
        self.told.append(f"{self.name} {what}")

    def begin(self) -> bool:
        self._tell("begins")
        return True

    def start(self, *, outlive: bool = False) -> Recorded:
        if self.fails:
            type(self).fails = False
            raise PodwireError("it does not come up")
        self._tell("is up")
        return self

    def give_up(self) -> None:
        self._tell("is given up")

    def begin_to_stop(self) -> None:
        self._tell("ends")

    def stop(self) -> None:
        self._tell("has ended")


@pytest.fixture(autouse=True)
def clusters(monkeypatch: pytest.MonkeyPatch) -> type[Recorded]:
    monkeypatch.setattr(Recorded, "told", [])
    monkeypatch.setattr(cluster_pool, "Cluster", Recorded)
    return Recorded


def test_the_next_cluster_starts_while_a_test_runs() -> None:
    ours = ClusterPool()
    first = ours.take({"nodes": 1})
    ours.prepare({"nodes": 2})
    ours.give_back(first)
    ours.give_back(ours.take({"nodes": 2}))
    ours.close()
    assert Recorded.told == [
        "0:1 made",
        "0:1 is up",
        "1:2 made",
        "1:2 begins",
        "0:1 ends",
        "1:2 is up",
        "1:2 ends",
        "1:2 has ended",
        "0:1 has ended",
    ]


def test_unused_prestarted_clusters_are_discarded(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    ours = ClusterPool()
    ours.prepare({"nodes": 1})
    ours.take({"nodes": 2})  # the next test was skipped
    ours.prepare({"nodes": 3})
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    ours.take({"nodes": 3})  # the prestarted one would not be found
    ours.prepare({"nodes": 4})
    ours.close()
    given_up = [told for told in Recorded.told if "given up" in told]
    assert given_up == ["0:1 is given up", "2:3 is given up", "4:4 is given up"]


def test_a_cluster_that_fails_to_prestart_is_retried_by_its_test(clusters: type[Recorded]) -> None:
    ours = ClusterPool()
    ours.prepare({"nodes": 1})
    clusters.fails = True
    ours.take({"nodes": 1})
    assert Recorded.told[-2:] == ["1:1 made", "1:1 is up"]
    clusters.fails = True
    with pytest.raises(PodwireError, match="it does not come up"):
        ours.take({"nodes": 1})


def test_named_clusters_are_never_prestarted() -> None:
    ClusterPool().prepare({"name": "mine"})
    assert Recorded.told == []
