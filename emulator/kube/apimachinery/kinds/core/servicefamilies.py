"""Cluster IPs and IP families of Services (pkg/registry/core/service/storage/alloc.go).

Upstream checks these fields before all others, in three stages, and reports only the first stage
that fails.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.addresses import parse_address, validate_ip
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_FAMILIES: Final = ("IPv4", "IPv6")
_POLICIES: Final = ("PreferDualStack", "RequireDualStack", "SingleStack")
# A Service that prefers two families keeps those it has until one of these fields changes.
_DECISIVE: Final = ("type", "clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")
_POLICY: Final = "spec.ipFamilyPolicy"


def complete_families(
    new: Object, old: Object | None, configured: tuple[str, ...] = ("IPv4",)
) -> list[FieldError]:
    """Complete ``clusterIPs``, ``ipFamilies`` and ``ipFamilyPolicy`` in place, or reject them.

    ``configured`` are the cluster's families, the primary one first.
    """
    spec, had = new["spec"], dig(old, "spec") or {}
    if old is None and "clusterIP" in spec:
        spec.setdefault("clusterIPs", [spec["clusterIP"]])
    if spec["type"] == "ExternalName":
        return []
    if spec.get("ipFamilyPolicy") == "PreferDualStack" and all(
        spec.get(key) == had.get(key) for key in _DECISIVE
    ):
        return []
    # Users write its endpoints, so it may have any family.
    is_manual = spec.get("clusterIP") == "None" and not spec.get("selector")
    default = had.get("ipFamilyPolicy") or ("RequireDualStack" if is_manual else "SingleStack")
    policy = spec.setdefault("ipFamilyPolicy", default)
    wrong = _validate_addresses(spec, had) + _validate_families(spec)
    if wrong := wrong or _match_policy(spec, had) + _infer_families(spec, configured):
        return wrong
    families = spec.setdefault("ipFamilies", [configured[0]])
    available = _FAMILIES if is_manual else configured
    if policy == "RequireDualStack" and len(available) < 2:
        text = "this cluster is not configured for dual-stack services"
        wrong.append(fe.invalid(_POLICY, policy, text))
    wrong += [
        fe.invalid(f"spec.ipFamilies[{i}]", family, "not configured on this cluster")
        for i, family in enumerate(families)
        if family not in available
    ]
    if not wrong and policy != "SingleStack":
        families += [each for each in available if each not in families]
    return wrong


def _family(text: str) -> str:
    ip = parse_address(text)
    return "" if ip is None else f"IPv{ip_version(ip)}"


def _invalid(spec: Object, text: str, index: int | None = None) -> FieldError:
    where = "spec.clusterIPs" if index is None else f"spec.clusterIPs[{index}]"
    return fe.invalid(where, fe.Text(string_list(spec["clusterIPs"])), text)


def _validate_addresses(spec: Object, had: Object) -> list[FieldError]:
    own, ips, out = spec.get("clusterIP"), items(spec, "clusterIPs"), []
    if not ips:
        return [fe.required("spec.clusterIPs")] if own else []
    if not own:
        out.append(_invalid(spec, "must be empty when `clusterIP` is not specified"))
    elif own != ips[0]:
        out.append(_invalid(spec, "first value must match `clusterIP`"))
    is_headless = ips[0] == "None"
    if is_headless and len(ips) > 1:
        out.append(_invalid(spec, "'None' must be the first and only value"))
    if len(ips) > 2:
        out.append(_invalid(spec, "may only hold up to 2 values"))
    wrong = [
        error
        for i, ip in enumerate(ips)
        if i >= is_headless and ip not in items(had, "clusterIPs")
        for error in validate_ip(ip, f"spec.clusterIPs[{i}]")
    ]
    if wrong or is_headless:
        return out + wrong
    found = [_family(ip) for ip in ips]
    if "" in found:
        out.append(fe.internal("spec.clusterIPs", "cannot determine the IP family of 'None'"))
    if len(ips) > 1 and set(found) != set(_FAMILIES):
        out.append(_invalid(spec, "may specify no more than one IP for each IP family"))
    return out + [
        _invalid(spec, f"expected an {family} value as indicated by `ipFamilies[{i}]`", i)
        for i, (has, family) in enumerate(zip(found, items(spec, "ipFamilies"), strict=False))
        if family in _FAMILIES and has != family
    ]


def _validate_families(spec: Object) -> list[FieldError]:
    families, out = items(spec, "ipFamilies"), []
    for i, family in enumerate(families):
        out += fe.one_of(f"spec.ipFamilies[{i}]", family, _FAMILIES)
        if families.index(family) < i:
            out.append(fe.duplicate(f"spec.ipFamilies[{i}]", family))
    out += fe.one_of(_POLICY, spec["ipFamilyPolicy"], _POLICIES)
    return out


def _match_policy(spec: Object, had: Object) -> list[FieldError]:
    """Two families need a policy that allows them, and only SingleStack releases the second."""
    policy, out = spec["ipFamilyPolicy"], []
    for key, name in (("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")):
        values, before = items(spec, key), items(had, key)
        if policy != "SingleStack":
            if 0 < len(values) < len(before):
                text = f"must be 'SingleStack' to release the secondary {name}"
                out.append(fe.invalid(_POLICY, policy, text))
        elif len(values) == 2 and values == before:
            spec[key] = values[:1]
        elif len(values) == 2:
            names = "cluster IPs" if key == "clusterIPs" else "IP families"
            text = "must be 'RequireDualStack' or 'PreferDualStack' when multiple"
            out.append(fe.invalid(_POLICY, policy, f"{text} {names} are specified"))
    return out


def _infer_families(spec: Object, configured: tuple[str, ...]) -> list[FieldError]:
    """Add the families of the cluster IPs for which ``ipFamilies`` has no entry."""
    out = []
    for i, family in enumerate(map(_family, items(spec, "clusterIPs"))):
        if not family or i < len(items(spec, "ipFamilies")):
            continue
        if family in configured:
            spec.setdefault("ipFamilies", []).append(family)
        else:
            out.append(_invalid(spec, f"{family} is not configured on this cluster", i))
    return out
