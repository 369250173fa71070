"""The registry of built-in kinds, in discovery order.

A kind is a file with a record at its end, ``batch/alarm.py`` for example::

    from typing import Final

    from podwire.emulator.kube.apimachinery import fielderrors as fe
    from podwire.emulator.kube.apimachinery.columns import AGE, NAME, integer_at, number, printer_of
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object, dig, set_default, sub
    from podwire.emulator.kube.apimachinery.resources import (
        STATUS, Immutable, ResourceType, Strategy,
    )


    def _set_defaults(obj: Object) -> None:
        set_default(sub(obj, "spec"), "volume", 5)


    def _validate(obj: Object) -> list[FieldError]:
        volume = dig(obj, "spec", "volume")
        if volume in range(11):
            return []
        return [fe.invalid("spec.volume", volume, "must be between 0 and 10")]


    KIND: Final = ResourceType(
        group="batch",
        version="v1",
        kind="Alarm",
        plural="alarms",
        short_names=("al",),
        subresources=(STATUS,),
        printer=printer_of(NAME, number("Volume", "Loudness.", integer_at("spec", "volume")), AGE),
        strategy=Strategy(
            set_defaults=_set_defaults, validate=_validate, immutable=(Immutable("spec.sound"),)
        ),
    )

To add one, write the file and name it in ``KINDS``.  ``ResourceType`` and its ``Strategy`` define
what else can differ by kind.  ``podspec/`` and this package's modules have what several kinds
share: ``workload`` for whatever creates pods from a template, ``labelselector``, ``ports``.

A kind that Kubernetes has, too, names its type in ``schema``; its fields and documents are in
``agents/apiserver/data``, which ``python -m tools.api_data`` generates for
all kinds of this table.

A kind of another package is named by its module: ``ApiServerConfig(…,
kinds=("my_package.alarm",))`` serves that module's ``KIND`` in addition.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.resources import ResourceType

KINDS: Final = (
    "core.binding",
    "core.componentstatus",
    "core.configmap",
    "core.endpoints",
    "core.event",
    "core.limitrange",
    "core.namespace",
    "core.node",
    "core.persistentvolumeclaim",
    "core.persistentvolume",
    "core.pod",
    "core.podtemplate",
    "core.replicationcontroller",
    "core.resourcequota",
    "core.secret",
    "core.serviceaccount",
    "core.service",
    "admissionregistration.mutatingwebhookconfiguration",
    "admissionregistration.validatingwebhookconfiguration",
    "admissionregistration.validatingadmissionpolicy",
    "admissionregistration.validatingadmissionpolicybinding",
    "admissionregistration.mutatingadmissionpolicy",
    "admissionregistration.mutatingadmissionpolicybinding",
    "apps.controllerrevision",
    "apps.daemonset",
    "apps.deployment",
    "apps.replicaset",
    "apps.statefulset",
    "events.event",
    "authentication.selfsubjectreview",
    "authentication.tokenreview",
    "authorization.localsubjectaccessreview",
    "authorization.selfsubjectaccessreview",
    "authorization.selfsubjectrulesreview",
    "authorization.subjectaccessreview",
    "autoscaling.horizontalpodautoscaler",
    "batch.cronjob",
    "batch.job",
    "certificates.certificatesigningrequest",
    "networking.ingressclass",
    "networking.ingress",
    "networking.ipaddress",
    "networking.networkpolicy",
    "networking.servicecidr",
    "node.runtimeclass",
    "policy.poddisruptionbudget",
    "rbac.clusterrolebinding",
    "rbac.clusterrole",
    "rbac.rolebinding",
    "rbac.role",
    "storage.csidriver",
    "storage.csinode",
    "storage.csistoragecapacity",
    "storage.storageclass",
    "storage.volumeattachment",
    "apiextensions.customresourcedefinition",
    "apiregistration.apiservice",
    "scheduling.priorityclass",
    "coordination.lease",
    "discovery.endpointslice",
    "flowcontrol.flowschema",
    "flowcontrol.prioritylevelconfiguration",
    "metrics.nodemetrics",
    "metrics.podmetrics",
)


def load_kinds(more: Iterable[str] = ()) -> tuple[ResourceType, ...]:
    """Import all kinds; ``more`` are modules with additional kinds.

    Raises UsageError for a module that is missing or has no record.
    """
    return tuple(_load(name) for name in (*(f"{__package__}.{kind}" for kind in KINDS), *more))


def _load(name: str) -> ResourceType:
    try:
        module = import_module(name)
    except ModuleNotFoundError as error:
        raise UsageError(f"kind {name}: {error}") from error
    record: ResourceType | None = getattr(module, "KIND", None)
    if record is None:
        raise UsageError(f"kind {name}: the module has no KIND")
    return record
