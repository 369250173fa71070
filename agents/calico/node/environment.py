"""Reads the environment of calico-node: its first pools, its backend and felix's settings (pure).

Source: projectcalico/calico node/pkg/lifecycle/startup/startup.go, node/filesystem/etc/rc.local and
felix/config.
"""

from __future__ import annotations

import re
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.resources.effective_fields import EFFECTIVE
from podwire.agents.calico.resources.felix_fields import BOOLEANS, INTEGERS
from podwire.agents.calico.resources.kinds import new_resource
from podwire.agents.calico.resources.net import cidr_or_none
from podwire.agents.calico.resources.selector import parse_selector
from podwire.agents.calico.resources.validation.pool import BLOCK_SIZES, DEFAULT_BLOCK_SIZE
from podwire.agents.calico.resources.validation.resource import checked
from podwire.agents.calico.settings import FirstPool
from podwire.agents.node_base.core.system_pod import SYSTEM_NAMESPACE
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from podwire.emulator.net.addr import Prefix

BACKEND: Final = "CALICO_NETWORKING_BACKEND"
NAMESPACE: Final = "NAMESPACE"
NO_DEFAULT_POOLS: Final = "NO_DEFAULT_POOLS"
# The ends of the names of a pool's variables, by the fields of an IPPool.
POOL_FIELDS: Final = {
    "cidr": "CIDR",
    "ipipMode": "IPIP",
    "vxlanMode": "VXLAN",
    "blockSize": "BLOCK_SIZE",
    "natOutgoing": "NAT_OUTGOING",
    "nodeSelector": "NODE_SELECTOR",
    "disableBGPExport": "DISABLE_BGP_EXPORT",
}
# The emulated fields of a FelixConfiguration, by their variables.
FELIX_FIELDS: Final = {
    f"FELIX_{field.upper().replace('IPIP', 'IPINIP')}": field
    for field in sorted(EFFECTIVE["FelixConfiguration"])
}
_MODES: Final = {
    **dict.fromkeys(("", "off", "never"), "Never"),
    **dict.fromkeys(("crosssubnet", "cross-subnet"), "CrossSubnet"),
    "always": "Always",
}
_FALSE: Final = ("false", "0", "no", "n", "f")
_TRUE: Final = ("true", "1", "yes", "y", "t")
_INTEGER: Final = re.compile(r"[+-]?[0-9]{1,18}")
# felix exits if one of these is invalid; for the others, it takes the default.
_CHOICES: Final = {
    "chainInsertMode": ("Insert", "Append"),
    "defaultEndpointToHostAction": ("Drop", "Return", "Accept"),
}


class Environment(NamedTuple):
    """What calico-node is asked to do.

    ``pools`` are created unless their IP family has one.  ``felix`` overrides the fields of
    FelixConfigurations; None stands for a field's default.  ``ignored`` describes the variables
    that cannot have their effect.
    """

    pools: tuple[FirstPool, ...]
    backend: str = "bird"
    felix: Mapping[str, object] = MappingProxyType({})
    ignored: tuple[str, ...] = ()
    # That of the pod, which has the Secrets of BGP passwords.
    namespace: str = SYSTEM_NAMESPACE

    @property
    def runs_bird(self) -> bool:
        """Whether the backend needs BGP; as upstream, every unknown one does."""
        return self.backend not in ("vxlan", "none")


def pool_variable(version: int, field: str) -> str:
    """Return the name of the variable for a field of the first pool of an IP version."""
    return f"CALICO_IPV{version}POOL_{POOL_FIELDS[field]}"


def _fields(version: int) -> list[str]:
    return [field for field in POOL_FIELDS if (version, field) != (6, "ipipMode")]


VARIABLES: Final = (
    BACKEND,
    NAMESPACE,
    NO_DEFAULT_POOLS,
    *(pool_variable(version, field) for version in (4, 6) for field in _fields(version)),
    *FELIX_FIELDS,
)


def variables_of(pool: FirstPool) -> dict[str, str]:
    """Return the variables that describe a pool; of the optional ones, only those that it needs."""
    version = pool.cidr.version
    spec, plain = (default_pool(x)["spec"] for x in (pool, _read_pool({}, pool.cidr)))
    return {
        pool_variable(version, field): text_of(spec.get(field))
        for field in _fields(version)
        if field in ("cidr", "ipipMode", "vxlanMode") or spec.get(field) != plain.get(field)
    }


def text_of(value: object) -> str:
    """Write a field's value as that of a variable."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def read_environment(env: Mapping[str, str], pod_cidrs: Iterable[Prefix]) -> Environment:
    """Raises UsageError if calico-node would exit; ``pod_cidrs`` has one for each IP family."""
    ranges = {each.version: each for each in pod_cidrs}
    backend, ignored = env.get(BACKEND, ""), []
    if backend == "none":
        ignored.append(
            f"{BACKEND}=none: BIRD does not run, but Calico still connects the pods and assigns "
            "their addresses"
        )
    for version in {4, 6} - ranges.keys():
        name = pool_variable(version, "cidr")
        if env.get(name, "") not in ("", "none"):
            ignored.append(f"{name}: the cluster has no IPv{version}, so no such pool is created")
    felix: dict[str, object] = {}
    for name, field in FELIX_FIELDS.items():
        if not (text := env.get(name, "")):
            continue
        try:
            value = _read_felix(field, text)
        except UsageError as error:
            problem = f"Failed to parse config parameter {name}; value {text!r}: {error}"
            if field in _CHOICES:
                raise UsageError(problem) from None
            ignored.append(f"{problem}; felix uses the default")
            value = None
        # The manifests always set the MTUs, and 0 stands for no choice.
        if value != 0 or "MTU" not in field:
            felix[field] = value
    pools, namespace = tuple(_read_pools(env, ranges)), env.get(NAMESPACE) or SYSTEM_NAMESPACE
    return Environment(pools, backend, felix, tuple(ignored), namespace)


def _read_felix(field: str, text: str) -> object:
    word = text.lower()
    if field in _CHOICES:
        if word.capitalize() not in _CHOICES[field]:
            raise UsageError(f"unknown option; use {' or '.join(_CHOICES[field])}")
        return word.capitalize()
    if field in BOOLEANS.split():
        if word not in (*_TRUE, *_FALSE, "none"):
            raise UsageError("invalid boolean")
        return word in _TRUE
    if word == "none":
        return None
    is_integer = field in INTEGERS.split()
    if is_integer and not _INTEGER.fullmatch(text):
        raise UsageError("invalid int")
    value = int(text) if is_integer else text
    checked(new_resource("FelixConfiguration", "default", {field: value}))
    return value


def _read_pools(env: Mapping[str, str], ranges: Mapping[int, Prefix]) -> Iterator[FirstPool]:
    texts = {version: env.get(pool_variable(version, "cidr"), "") for version in (4, 6)}
    if env.get(NO_DEFAULT_POOLS, "").lower() == "true":
        if any(texts.values()):
            raise UsageError(
                f"Invalid configuration with {NO_DEFAULT_POOLS} defined and CALICO_IPV4POOL_CIDR "
                "or CALICO_IPV6POOL_CIDR defined."
            )
        return
    for version, text in texts.items():
        if text == "none" or version not in ranges:
            continue
        cidr = cidr_or_none(text) if text else ranges[version]
        if cidr is None or cidr.version != version or (text and "/" not in text):
            name = pool_variable(version, "cidr")
            raise UsageError(f"Invalid CIDR specified in {name} '{text}'")
        pool = _read_pool(env, cidr)
        try:
            checked(default_pool(pool))
        except UsageError as error:
            names = (pool_variable(version, field) for field in _fields(version)[:4])
            given = ", ".join(f"{name}={env[name]}" for name in names if env.get(name))
            raise UsageError(
                f"Failed to create default IPv{version} IP pool: {cidr}: {error} ({given})"
            ) from None
        yield pool


def _read_pool(env: Mapping[str, str], cidr: Prefix) -> FirstPool:
    version = cidr.version
    names = {field: pool_variable(version, field) for field in POOL_FIELDS}

    def mode(field: str) -> str:
        text = env.get(names[field], "").lower()
        if text not in _MODES:
            raise UsageError(
                f"Unrecognized {POOL_FIELDS[field]} mode specified in {names[field]} '{text}'"
            )
        return _MODES[text]

    def switch(field: str, *, default: bool) -> bool:
        return env[names[field]].lower() not in _FALSE if names[field] in env else default

    size = env.get(names["blockSize"]) or str(DEFAULT_BLOCK_SIZE[version])
    if not _INTEGER.fullmatch(size):
        raise UsageError(f"Unable to convert blocksize to int: {names['blockSize']} is '{size}'")
    least, most = BLOCK_SIZES[version]
    if not least <= int(size) <= most:
        raise UsageError(
            f"Invalid blocksize {int(size)} for version {version}: {names['blockSize']} must be "
            f"from {least} to {most}"
        )
    selector = env.get(names["nodeSelector"]) or "all()"
    try:
        parse_selector(selector)
    except UsageError as error:
        raise UsageError(
            f"Invalid node selector '{selector}' for version {version}: {error} "
            f"({names['nodeSelector']})"
        ) from None
    return FirstPool(
        cidr,
        int(size),
        mode("ipipMode") if version == 4 else "Never",
        mode("vxlanMode"),
        switch("natOutgoing", default=version == 4),
        selector,
        switch("disableBGPExport", default=False),
    )
