"""Tracks which mutating plug-ins run again because a later one changed the object.

Each request has one tracker for policies and one for webhooks, and makes at most two passes.

Source: k8s.io/apiserver/pkg/admission/plugin/{policy,webhook}/mutating/reinvocationcontext.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Hashable

    from podwire.emulator.kube.apimachinery.objects import Object


class Reinvocation:
    """Those whose reinvocationPolicy is IfNeeded, by their keys."""

    def __init__(self) -> None:
        self._is_repeat = False
        self._invoked: set[Hashable] = set()
        self._due: set[Hashable] = set()
        self._left: Object | None = None

    @property
    def wants_repeat(self) -> bool:
        """Whether a plugin would be called again, now or after a further change."""
        return bool(self._due or self._invoked)

    def begin(self, obj: Object | None) -> None:
        """The object arrives."""
        if self._is_repeat and obj != self._left:
            self.note_change()

    def is_due(self, key: Hashable) -> bool:
        """Whether to call a plugin: all at first, then those that want to see later changes."""
        return not self._is_repeat or key in self._due

    def mark_invoked(self, key: Hashable) -> None:
        """Record that a plugin which wants to see later changes was called."""
        self._invoked.add(key)

    def note_change(self) -> None:
        """The object is no longer what those who were asked have seen."""
        self._due |= self._invoked
        self._invoked.clear()

    def end(self, obj: Object | None) -> None:
        """Record that the object is passed to other plugins."""
        self._is_repeat = True
        self._left = obj
