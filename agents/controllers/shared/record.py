"""The description of a controller."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.client.resource import Resource


class Selected(NamedTuple):
    """Some objects of a kind: those of a namespace, or those that a field selector matches."""

    resource: Resource
    namespace: str = ""
    field_selector: str = ""


class ControllerRecord(NamedTuple):
    """One controller: ``CONTROLLER`` in its ``loop.py``."""

    name: str
    """As in kube-controller-manager, without ``-controller``; for logs and tasks."""
    start: Callable[[ControllerContext], object]
    """Adds handlers to informers and makes queues; called before any object is known."""
    informers: tuple[Resource | Selected, ...]
    """The kinds it follows; ``ControllerContext.informer`` gives these and no others."""
    workers: int = 1
    """The number of concurrent workers of each queue (upstream's ``--concurrent-…-syncs``)."""
    events: tuple[str, ...] = ()
    """The reasons of the events it writes."""
    event_source: str = ""
    """``source.component`` of its events; ``<name>-controller`` if empty."""
    other_sources: tuple[tuple[str, str], ...] = ()
    """The reasons of the events that have another source, each with that source."""
