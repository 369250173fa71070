"""The error of CNI plugins."""

from __future__ import annotations

from podwire.emulator.base.errors import PodwireError


class CniError(PodwireError):
    """A plugin failed; ``str()`` is the text the kubelet shows in FailedCreatePodSandBox."""
