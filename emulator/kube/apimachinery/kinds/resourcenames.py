"""Names of what pods, quotas and limits count (pkg/apis/core/helper, pkg/apis/core/validation)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import qualified_name
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError

_OF_CONTAINERS: Final = frozenset(("cpu", "memory", "ephemeral-storage"))
# Objects, which there are only whole.
_COUNTED: Final = frozenset(
    ("pods", "services", "services.nodeports", "services.loadbalancers", "replicationcontrollers",
     "resourcequotas", "secrets", "configmaps", "persistentvolumeclaims")
)  # fmt: skip
_OF_QUOTAS: Final = frozenset(
    (*_OF_CONTAINERS, *_COUNTED, "requests.cpu", "requests.memory", "requests.storage",
     "requests.ephemeral-storage", "limits.cpu", "limits.memory", "limits.ephemeral-storage")
)  # fmt: skip
_STANDARD: Final = _OF_QUOTAS | {"storage"}
_HUGE: Final = "hugepages-"
_HUGE_REQUESTS: Final = "requests.hugepages-"
NOT_WHOLE: Final = "must be an integer"


def is_extended(name: str) -> bool:
    """Whether a device plug-in offers it, as ``nvidia.com/gpu``."""
    return "/" in name and "kubernetes.io/" not in name and not name.startswith("requests.")


def can_overcommit(name: str) -> bool:
    """Whether limits may be higher than requests: not of devices and huge pages."""
    return not is_extended(name) and not name.startswith(_HUGE)


def check_name(name: str, where: str) -> list[FieldError]:
    """A name of a resource of any kind."""
    if wrong := fe.checked(where, name, qualified_name):
        return wrong
    if "/" in name or name in _STANDARD or name.startswith((_HUGE, _HUGE_REQUESTS)):
        return []
    return [fe.invalid(where, name, "must be a standard resource type or fully qualified")]


def check_container_name(name: str, where: str) -> list[FieldError]:
    """A name of what containers ask for."""
    out = check_name(name, where)
    if "/" not in name and name not in _OF_CONTAINERS and not name.startswith(_HUGE):
        out.append(fe.invalid(where, name, "must be a standard resource for containers"))
    return out


def check_quota_name(name: str, where: str) -> list[FieldError]:
    """A name of what a ResourceQuota limits."""
    out = check_name(name, where)
    if "/" not in name and name not in _OF_QUOTAS and not name.startswith((_HUGE, _HUGE_REQUESTS)):
        out.append(fe.invalid(where, name, "must be a standard resource for quotas"))
    return out


def check_amount(name: str, text: Any, where: str) -> list[FieldError]:
    """An amount of 0 or more, which is whole for what can only be had whole."""
    amount = parse(text)
    out = [fe.invalid(where, text, fe.NEGATIVE)] if amount < 0 else []
    if amount.denominator != 1 and (name in _COUNTED or is_extended(name)):
        out.append(fe.invalid(where, text, NOT_WHOLE))
    return out
