"""A client of the Kubernetes API like client-go: verbs, informers, work queues, events.

``RestClient(KubeConfig)`` has verbs that take (resource, namespace, name).  Handlers of informers
only add keys to a ``WorkQueue``, from which a ``Controller`` reconciles them.
"""

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.events import EventRecorder
from podwire.emulator.kube.client.informer import Informer, SharedInformers
from podwire.emulator.kube.client.resource import Resource
from podwire.emulator.kube.client.responses import WatchEvent
from podwire.emulator.kube.client.rest import ObjectList, RawResponse, RestClient
from podwire.emulator.kube.client.store import Lister
from podwire.emulator.kube.client.workqueue import QueueShutDownError, WorkQueue

__all__ = [
    "ApiError",
    "ApiUnreachableError",
    "Controller",
    "EventRecorder",
    "Informer",
    "KubeConfig",
    "Lister",
    "ObjectList",
    "QueueShutDownError",
    "RawResponse",
    "Resource",
    "RestClient",
    "SharedInformers",
    "WatchEvent",
    "WorkQueue",
]
