"""``podwire down`` meets a supervisor that is exiting."""

from __future__ import annotations

from podwire.cli.lifecycle.down import end_cluster
from podwire.cluster.state.directory import ClusterDirectory


def test_an_exiting_supervisor_is_not_mistaken_for_separate_components(tmp_path, monkeypatch):
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    supervisor = ClusterDirectory("exiting")
    supervisor.acquire()

    class Directory(ClusterDirectory):
        def is_held_by_up(self) -> bool:
            supervisor.leave()
            return super().is_held_by_up()

    assert end_cluster(Directory("exiting"))
