"""Distinguishes a Service whose pods are absent from one whose selector has a mistake; pure.

An operator or the control plane often creates the pods of a Service, and a stand-in then takes
their place.  A Service that was meant for a workload of the input gets none, so that it remains
without endpoints and is reported.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.core.ranges import port_number
from podwire.diagnosis.core.views.objects import ports_of, protocol_of
from podwire.emulator.base.text.typos import is_typo
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.reach.absent.model import Pod
    from podwire.emulator.kube.apimachinery.objects import Object

# The labels that a controller or an election sets on some of a workload's running pods.
_SET_LATER: Final = re.compile(
    "role|leader|master|primary|active|standby|ready|sealed|hash|pod-name|pod-index", re.IGNORECASE
)
# Words such as ``api`` and ``app``, or ``zone-a`` and ``zone-b``, differ on purpose.
_SHORT_WORD: Final = 3


def selector_of(service: Object) -> Mapping[str, str]:
    """Return the selector of a Service; empty if it has none or does not use it."""
    if dig(service, "spec", "type") == "ExternalName":
        return {}
    return dig(service, "spec", "selector") or {}


def selects(service: Object, pod: Pod) -> bool:
    """Return whether a Service selects a pod."""
    is_near = pod.namespace == namespace_of(service)
    return is_near and service_selects(selector_of(service), pod.own_labels)


def target_ports(service: Object) -> set[tuple[str, int | str]]:
    """Return the protocol and the number or name of each port to which a Service sends."""
    return {
        (protocol_of(port), port.get("targetPort") or port["port"]) for port in ports_of(service)
    }


def is_near_miss(service: Object, pod: Pod, services: Sequence[Object]) -> bool:
    """Return whether a Service that selects nothing was probably meant to select a pod."""
    selector, labels = selector_of(service), pod.own_labels
    wrong = [key for key, value in selector.items() if labels.get(key) != value]
    has_same_name = pod.name.rpartition("/")[2] == name_of(service)
    if pod.namespace != namespace_of(service):
        return has_same_name and not wrong and not _is_served(pod, service, services)
    if any(map(_SET_LATER.search, wrong)) and not has_typo(selector, labels):
        # Only a wrong value of a label that the template has can be a mistake.
        return has_same_name and all(key in labels for key in wrong)
    if has_same_name or has_typo(selector, labels):
        return True
    return len(wrong) == 1 and _has_ports(pod, service) and not _is_served(pod, service, services)


def has_typo(wanted: Mapping[str, str], labels: Mapping[str, str]) -> bool:
    """Return whether labels are the wanted ones, except for one misspelled key or value."""
    wrong = wanted.items() - labels.items()
    if len(wrong) != 1:
        return False
    [(key, value)] = wrong
    if key in labels:
        return _is_slip(value, labels[key])
    return any(labels[other] == value and _is_slip(key, other) for other in labels)


def _is_slip(text: str, other: str) -> bool:
    if not is_typo(text, other):
        return False
    words, other_words = re.split(r"[-_./]", text), re.split(r"[-_./]", other)
    for word, other_word in zip(words, other_words, strict=False):
        is_replaced = len(word) == len(other_word) and sorted(word.lower()) != sorted(
            other_word.lower()
        )
        if is_replaced and len(word) <= _SHORT_WORD:
            return False
    return True


def _has_ports(pod: Pod, service: Object) -> bool:
    """Return whether a pod declares all ports to which a Service sends."""
    for protocol, target in target_ports(service):
        if isinstance(target, str):
            if (protocol, target) not in pod.named_ports:
                return False
        elif not pod.declared.has(port_number(protocol, target)):
            return False
    return bool(ports_of(service))


def _is_served(pod: Pod, service: Object, services: Sequence[Object]) -> bool:
    """Return whether another Service already leads to one of the same ports of a pod."""
    wanted = _numbers_at(pod, service)
    return any(selects(other, pod) and wanted & _numbers_at(pod, other) for other in services)


def _numbers_at(pod: Pod, service: Object) -> set[tuple[str, int | str]]:
    """Return the target ports of a Service, with the numbers that their names have at a pod."""
    numbers: set[tuple[str, int | str]] = set()
    for protocol, target in target_ports(service):
        numbers.add((protocol, pod.named_ports.get((protocol, str(target)), target)))
    return numbers
