"""The method ``chaos`` of ``podwire.Cluster``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.testing.blocks import block
from podwire.testing.cluster_faults import ClusterFaults

if TYPE_CHECKING:
    from collections.abc import Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.testing.search.record import Chaos


class ClusterChaos(ClusterFaults):
    """Random faults."""

    @block
    def chaos(
        self,
        *,
        targets: str | Sequence[str] | None = None,
        faults: str | Sequence[str] | None = None,
        seed: int | None = None,
        max_duration: float | str | None = None,
        control_plane: bool = False,
    ) -> AbstractAsyncContextManager[Chaos]:
        """Inject random, overlapping faults during an ``async with`` block.

        ``targets`` are named as for ``crash``; the default is your pods, their nodes, and the
        routers that speak BGP.  A router includes its links to other routers.
        ``control_plane=True`` adds the API server and etcd.  ``faults`` selects among ``cut``,
        ``one_way``, ``loss``, ``delay``, ``crash``, ``poweroff``, ``hang``, ``reset`` and ``dns``,
        which are the default, and ``delete_pod``, ``rollout_restart`` and ``drain``.
        ``max_duration`` limits each fault, in seconds or as a string such as ``"5m"``; the default
        is 60 s in a search, and otherwise 20 s.  ``seed`` determines the faults, and defaults to
        the test's seed.

        The block receives a ``Chaos``, which records the schedule.  Its end heals all faults, and
        waits until routes, rollouts and pods have recovered, or raises ``TimeoutError``.  Such
        blocks cannot be nested.
        """
        from podwire.testing.search.chaos import chaos
        from podwire.testing.search.core.arguments import read_arguments

        return chaos(self, read_arguments(targets, faults, max_duration, control_plane), seed)
