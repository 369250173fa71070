"""Reads the limits that a pod's annotations put on its traffic; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import quantity

if TYPE_CHECKING:
    from collections.abc import Mapping

_CALICO: Final = "qos.projectcalico.org/"
# By direction; Calico's annotation takes precedence.
_RATES: Final = {
    direction: (f"{_CALICO}{direction}Bandwidth", f"kubernetes.io/{direction}-bandwidth")
    for direction in ("ingress", "egress")
}
ENFORCED: Final = frozenset(key for keys in _RATES.values() for key in keys)
# The kubelet's bounds, in bits per second.
MIN_RATE: Final = 10**3
MAX_RATE: Final = 10**15


class Rates(NamedTuple):
    """Bits per second to and from a pod; 0 without a limit."""

    ingress: int = 0
    egress: int = 0


def is_unenforced(key: str) -> bool:
    """Return whether an annotation is another limit of Calico's, with which no pod starts."""
    return key.startswith(_CALICO) and key not in ENFORCED and key != f"{_CALICO}dscp"


def rates_of(annotations: Mapping[str, str]) -> Rates:
    """Return a pod's limits; raises UsageError for one that is invalid or not emulated."""
    for key in filter(is_unenforced, annotations):
        raise UsageError(
            f"the annotation {key} is not emulated; remove it to run without its limit"
        )
    rates = {}
    for direction, keys in _RATES.items():
        if key := next((each for each in keys if each in annotations), ""):
            rates[direction] = _rate(key, annotations[key])
    return Rates(**rates)


def _rate(key: str, text: str) -> int:
    problem = f"the annotation {key} must be between 1k and 1P bits per second, not {text!r}"
    try:
        rate = int(quantity.parse(text))
    except UsageError:
        raise UsageError(problem) from None
    if not MIN_RATE <= rate <= MAX_RATE:
        raise UsageError(problem)
    return rate
