"""Parse the datastore's resources into felix's records; pure.

Policies are converted as for felix's calculation graph, which uses their v1 form; ``entities.py``
parses their rules.
"""

from __future__ import annotations

import functools
import json
from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.felix.core.entities import policy_selector, read_rules
from podwire.agents.calico.felix.core.model import (
    NAMESPACE_LABEL,
    Block,
    Endpoint,
    Host,
    NamedPort,
    NetworkSet,
    NodeInfo,
    Policy,
    Pool,
    Profile,
    Settings,
    State,
)
from podwire.agents.calico.ipam.core.model import BLOCK_PREFIX, block_prefix
from podwire.agents.calico.resources.kinds import (
    key_of_resource,
    labels_of,
    name_of,
    namespace_of,
    parse_key,
    resource_key,
    resource_prefix,
    spec_of,
)
from podwire.agents.calico.resources.net import nets_of_version, read_cidr, read_ip, version_of
from podwire.agents.calico.resources.tiers import Tier, read_tier, resolve_tiers, tier_name
from podwire.agents.calico.resources.unenforced import applies_to_workloads, unenforced
from podwire.agents.calico.resources.validation.resource import checked
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_mac

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.felix.core.elsewhere import Elsewhere
    from podwire.agents.calico.felix.core.other_nodes import OtherNodes
    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.store.datastore import KVPair

PREFIXES: Final = ("/calico/resources/v3/",)
_KINDS: Final = frozenset(
    (
        *("WorkloadEndpoint", "HostEndpoint", "NetworkPolicy", "GlobalNetworkPolicy", "Profile"),
        *("IPPool", "Node", "NetworkSet", "GlobalNetworkSet", "FelixConfiguration", "Tier"),
    )
)
_POLICY_KINDS: Final = ("NetworkPolicy", "GlobalNetworkPolicy")
# The nodes receive a change at about the same time, and a transaction has at most 128 policies.
MAX_SHARED_POLICIES: Final = 256
_ACTIONS: Final = {"Accept": "ACCEPT", "Drop": "DROP", "Return": "RETURN"}


class _Configuration(NamedTuple):
    """A FelixConfiguration."""

    name: str
    spec: dict[str, Any]


class _Parsed(NamedTuple):
    """One parsed item; ``rejected`` are warnings about what is not enforced."""

    record: Any
    rejected: tuple[str, ...]


_NOTHING: Final = _Parsed(None, ())


def read_state(
    items: Mapping[str, KVPair], node: str, host: Host | None = None, version: int = 4
) -> State:
    """Parse the blocks and everything under PREFIXES; invalid items are named in ``rejected``."""
    reader = StateReader(node, version=version)
    reader.note(items, items)
    return reader.read(items, host)


def prefixes_alone(node: str) -> tuple[str, ...]:
    """What felix reads of PREFIXES if it need not know of other nodes yet."""
    others = (resource_prefix(kind) for kind in sorted(_KINDS - {"Node"}))
    return *others, resource_key("Node", node)


class StateReader:
    """Parses a mirror's items incrementally: only those that changed.

    Every node of a cluster receives every change, but few of them concern its felix.
    """

    def __init__(
        self,
        node: str,
        elsewhere: Elsewhere | None = None,
        others: OtherNodes | None = None,
        version: int = 4,
    ) -> None:
        """The endpoints of other nodes go to ``elsewhere``, and not into the State.

        Other nodes and blocks go into the State, but their changes are reported only to ``others``.
        Only addresses and rules of the IP ``version`` are read.
        """
        self._version = version
        self._others = others
        self._node = node
        self._elsewhere = elsewhere
        self._parsed: dict[str, _Parsed] = {}
        self._sorted = True
        # Parsed only with VXLAN; without it, the routes to blocks come from BGP.
        self._blocks: dict[str, tuple[int, _Parsed]] = {}
        # Endpoints with their profiles' labels, by the id of the endpoint as parsed.
        self._labelled: dict[int, tuple[Endpoint, tuple[Profile | None, ...], Endpoint]] = {}

    def note(self, items: Mapping[str, KVPair], changed: Iterable[str]) -> bool:
        """Parse the keys that changed; True if a record, other than a block, is different now."""
        has_changes = False
        for key in changed:
            if key.startswith(BLOCK_PREFIX):
                continue
            kvp, known = items.get(key), self._parsed.get(key, _NOTHING)
            parsed = _NOTHING if kvp is None else _parse(key, kvp, self._version)
            if self._elsewhere is not None:
                parsed = self._hand_over(self._elsewhere, key, known, parsed)
            if parsed == known:
                continue
            has_changes = not self._is_for_others(known, parsed) or has_changes
            if parsed == _NOTHING:
                del self._parsed[key]
            else:
                self._sorted = self._sorted and key in self._parsed
                self._parsed[key] = parsed
        return has_changes

    def _is_for_others(self, old: _Parsed, new: _Parsed) -> bool:
        """Pass another node's change to ``others``; return whether that handles all of it."""
        node = new.record or old.record
        if self._others is None or type(node) is not NodeInfo or node.name == self._node:
            return False
        self._others.put_node(node.name, new.record)
        return old.rejected == new.rejected

    def _hand_over(self, elsewhere: Elsewhere, key: str, old: _Parsed, new: _Parsed) -> _Parsed:
        """Pass profile labels and remote endpoints to ``elsewhere``; return the State's part."""
        if type(new.record) is Profile:
            elsewhere.label(new.record.name, new.record.labels)
        elif type(old.record) is Profile:
            elsewhere.label(old.record.name, {})
        is_far = type(new.record) is Endpoint and new.record.node != self._node
        elsewhere.put(key, new.record if is_far else None)
        return _Parsed(None, new.rejected) if is_far else new

    def note_blocks(self, items: Mapping[str, KVPair], changed: Iterable[str]) -> bool:
        """Parse the blocks that changed; return whether the State must be read again."""
        has_changes = False
        for key in changed:
            _, known = self._blocks.pop(key, (0, _NOTHING))
            if (kvp := items.get(key)) is not None:
                self._blocks[key] = (kvp.revision, _parse(key, kvp, self._version))
            _, parsed = self._blocks.get(key, (0, _NOTHING))
            if self._others is None or known.rejected != parsed.rejected:
                has_changes = has_changes or known != parsed
            if self._others is not None and known != parsed:
                self._others.put_block(key, parsed.record)
        return has_changes

    def read(self, items: Mapping[str, KVPair], host: Host | None = None) -> State:
        """The current State; items that do not parse are named in ``rejected``.

        ``items`` are needed for the blocks, which are parsed only if VXLAN is in use.
        """
        if not self._sorted:
            self._parsed = dict(sorted(self._parsed.items()))
            self._sorted = True
        records: dict[type, list[Any]] = defaultdict(list)
        for parsed in self._parsed.values():
            records[type(parsed.record)].append(parsed.record)

        def of[T](kind: type[T]) -> tuple[T, ...]:
            return tuple(records[kind])

        configurations = {each.name: each.spec for each in of(_Configuration)}
        profiles, policies, stored = of(Profile), of(Policy), of(Tier)
        tiers = resolve_tiers(stored, {each.tier for each in policies})
        host = host or Host()
        state = State(
            self._node,
            host,
            _settings(
                {
                    **configurations.get("default", {}),
                    **configurations.get(f"node.{self._node}", {}),
                    **host.overrides,
                },
                self._version,
            ),
            self._inherit(of(Endpoint), profiles),
            tuple(sorted(policies, key=lambda each: (tiers[each.tier], each.sort_key))),
            profiles,
            of(Pool),
            of(NodeInfo),
            (),
            of(NetworkSet),
            tuple(text for each in self._parsed.values() for text in each.rejected),
            self._version,
            stored,
        )
        return self._with_blocks(state, items) if state.vxlan_enabled else state

    def _with_blocks(self, state: State, items: Mapping[str, KVPair]) -> State:
        blocks: dict[str, tuple[int, _Parsed]] = {}
        prefix = block_prefix(self._version)
        for key in sorted(key for key in items if key.startswith(prefix)):
            kvp, known = items[key], self._blocks.get(key)
            if known is None or known[0] != kvp.revision:
                known = (kvp.revision, _parse(key, kvp, self._version))
                if self._others is not None:
                    self._others.put_block(key, known[1].record)
            blocks[key] = known
        self._blocks = blocks
        return replace(
            state,
            blocks=tuple(each.record for _, each in blocks.values() if each.record is not None),
            rejected=(*state.rejected, *(t for _, each in blocks.values() for t in each.rejected)),
        )

    def _inherit(
        self, endpoints: tuple[Endpoint, ...], profiles: tuple[Profile, ...]
    ) -> tuple[Endpoint, ...]:
        """Add the labels of their profiles to endpoints; an endpoint's own labels win."""
        by_name = {profile.name: profile for profile in profiles}
        labelled = {}
        for each in endpoints:
            mine = tuple(by_name.get(name) for name in each.profiles)
            known = self._labelled.get(id(each))
            if known is None or known[0] is not each or not _same(known[1], mine):
                labels = {
                    key: text
                    for profile in mine
                    if profile is not None
                    for key, text in profile.labels.items()
                }
                known = (each, mine, replace(each, labels={**labels, **each.labels}))
            labelled[id(each)] = known
        self._labelled = labelled
        return tuple(known[2] for known in labelled.values())


def _same(one: tuple[object, ...], other: tuple[object, ...]) -> bool:
    return len(one) == len(other) and all(a is b for a, b in zip(one, other, strict=True))


def _parse(key: str, kvp: KVPair, version: int) -> _Parsed:
    """Parse one item; errors become warnings."""
    if not isinstance(kvp.value, dict):
        return _NOTHING
    if kvp.value.get("kind") in _POLICY_KINDS:
        return _parse_shared(key, json.dumps(kvp.value), version)
    return _parse_value(key, kvp.value, version)


@functools.lru_cache(maxsize=MAX_SHARED_POLICIES)
def _parse_shared(key: str, text: str, version: int) -> _Parsed:
    """Parse a policy once for all nodes of a process."""
    return _parse_value(key, json.loads(text), version)


def _parse_value(key: str, stored: Resource, version: int) -> _Parsed:
    rejected: list[str] = []
    record: Any = None
    try:
        if key.startswith(BLOCK_PREFIX):
            record = _block(stored, version)
        elif (identity := parse_key(key)) is not None and identity.kind in _KINDS:
            if key_of_resource(stored) != key:
                raise UsageError("its contents describe a different resource")
            value = checked(stored)
            record = _resource(identity.kind, value, version)
            rejected += unenforced(value)
    except (UsageError, KeyError, TypeError, ValueError, AttributeError) as error:
        rejected.append(f"cannot parse {key}: {error}")
    return _Parsed(record, tuple(rejected))


def _resource(kind: str, value: Resource, version: int) -> Any:
    match kind:
        case "WorkloadEndpoint":
            return _endpoint(value, version)
        case "NetworkPolicy" | "GlobalNetworkPolicy":
            return _policy(value, version)
        case "Tier":
            return read_tier(value)
        case "Profile":
            return _profile(value, version)
        case "IPPool":
            return _pool(value, version)
        case "Node":
            return _node(value, version)
        case "NetworkSet" | "GlobalNetworkSet":
            return _network_set(value, version)
        case "FelixConfiguration":
            return _Configuration(name_of(value), spec_of(value))
    return None


def _pool(value: Resource, version: int) -> Pool | None:
    """A pool of the version; disabled ones too, as addresses assigned from them stay reachable."""
    spec = spec_of(value)
    if version_of(spec["cidr"]) != version:
        return None
    return Pool(
        Prefix.parse_any(spec["cidr"]),
        spec.get("ipipMode") or "Never",
        spec.get("vxlanMode") or "Never",
        bool(spec.get("natOutgoing")),
    )


def _node(value: Resource, version: int) -> NodeInfo | None:
    """A node that has an address."""
    spec = spec_of(value)
    bgp = spec.get("bgp") or {}
    address = str(bgp.get(f"ipv{version}Address") or "")
    if not address:
        return None
    mac = spec.get("vxlanTunnelMACAddr" if version == 4 else "vxlanTunnelMACAddrV6")
    return NodeInfo(
        name_of(value),
        _ip(address),
        read_cidr(address),
        _ip(bgp.get("ipv4IPIPTunnelAddr")) if version == 4 else 0,
        _ip(spec.get(f"ipv{version}VXLANTunnelAddr")),
        parse_mac(mac) if mac else b"",
    )


def _block(value: dict[str, Any], version: int) -> Block:
    owner = str(value.get("affinity") or "")
    cidr = Prefix.parse_any(value["cidr"])
    if cidr.version != version:
        raise UsageError(f"{cidr} is not an IPv{version} block")
    node = owner.removeprefix("host:") if owner.startswith("host:") else ""
    borrowed = []
    attributes = value.get("attributes") or []
    for ordinal, index in enumerate(value.get("allocations") or []):
        if index is None or index >= len(attributes):
            continue
        holder = ((attributes[index] or {}).get("secondary") or {}).get("node", "")
        if holder and holder != node:
            borrowed.append((cidr.network + ordinal, str(holder)))
    return Block(cidr, node, tuple(borrowed))


def _policy(value: Resource, version: int) -> Policy | None:
    spec, namespace = spec_of(value), namespace_of(value)
    name = f"{namespace}/{name_of(value)}" if namespace else name_of(value)
    if not applies_to_workloads(spec):
        return None
    return Policy(
        name,
        policy_selector(spec, namespace),
        spec.get("order"),
        tuple(types_of(spec)),
        read_rules(spec.get("ingress"), namespace, version),
        read_rules(spec.get("egress"), namespace, version),
        tier_name(spec),
    )


def types_of(spec: Mapping[str, Any]) -> list[str]:
    """The directions in which a policy applies."""
    if spec.get("types"):
        return list(spec["types"])
    if spec.get("egress"):
        return ["Ingress", "Egress"] if spec.get("ingress") else ["Egress"]
    return ["Ingress"]


def _ip(text: object) -> int:
    return read_ip(str(text).partition("/")[0]) if text else 0


def _settings(spec: Mapping[str, Any], version: int) -> Settings:
    default = Settings()
    action = str(spec.get("defaultEndpointToHostAction") or "Accept").capitalize()
    return Settings(
        endpoint_to_host=_ACTIONS.get(action, default.endpoint_to_host),
        insert=str(spec.get("chainInsertMode") or "insert").lower() != "append",
        ipip_mtu=int(spec.get("ipipMTU") or 0),
        vxlan_mtu=int(spec.get("vxlanMTU" if version == 4 else "vxlanMTUV6") or 0),
        vxlan_port=int(spec.get("vxlanPort") or default.vxlan_port),
        vxlan_vni=int(spec.get("vxlanVNI") or default.vxlan_vni),
        ipip_enabled=spec.get("ipipEnabled"),
        vxlan_enabled=spec.get("vxlanEnabled"),
        log_prefix=str(spec.get("logPrefix") or default.log_prefix),
        # felix uses it if iptables and the kernel support it; the emulated ones do.
        random_fully=spec.get("natOutgoingRandomFully", True) is not False,
        is_enabled=version == 4 or spec.get("ipv6Support") is not False,
    )


def _endpoint(value: Resource, version: int) -> Endpoint:
    spec = spec_of(value)
    return Endpoint(
        name_of(value),
        namespace_of(value),
        str(spec.get("node") or ""),
        str(spec.get("interfaceName") or ""),
        tuple(map(_ip, nets_of_version(spec.get("ipNetworks"), version))),
        dict(labels_of(value)),
        tuple(spec.get("profiles") or ()),
        tuple(
            NamedPort(str(port["name"]), str(port["protocol"]).lower(), int(port["port"]))
            for port in spec.get("ports") or ()
            if port.get("name")
        ),
        tuple(
            (read_ip(nat["externalIP"]), read_ip(nat["internalIP"]))
            for nat in spec.get("ipNATs") or ()
            if version_of(nat["externalIP"]) == version_of(nat["internalIP"]) == version
        ),
        str(spec.get("pod") or spec.get("workload") or name_of(value)),
    )


def _profile(value: Resource, version: int) -> Profile:
    spec = spec_of(value)
    return Profile(
        name_of(value),
        read_rules(spec.get("ingress"), "", version),
        read_rules(spec.get("egress"), "", version),
        dict(spec.get("labelsToApply") or {}),
    )


def _network_set(value: Resource, version: int) -> NetworkSet:
    labels = dict(labels_of(value))
    namespace = namespace_of(value)
    if namespace:
        labels[NAMESPACE_LABEL] = namespace
    return NetworkSet(name_of(value), labels, nets_of_version(spec_of(value).get("nets"), version))
