"""NetworkPolicies as iptables rules, in chains laid out like those of weave-npc.

Frames between pods of one bridge pass the chain FORWARD as well.  So each node decides about what
its own pods receive and send: a pod that a policy selects gets and sends only what a rule accepts.
Each IP version has the same chains, with separate sets.

With a layout whose ``chain`` is NPC, the first packet of a connection takes this path:

    FORWARD, from a pod -> NPC-EGRESS        returns unless the source is isolated
        -> NPC-EGRESS-CUSTOM                 the egress rules, each of which marks the packet
        drops the packet if it has no mark
    FORWARD, to a pod -> NPC                 accepts unless the destination is isolated
        -> NPC-INGRESS                       the ingress rules, each of which accepts the packet
    FORWARD, to a pod                        drops the packet

An egress rule only marks, because ACCEPT would skip the ingress rules of a destination on the same
node.  A selector becomes an IP set, so the rules stay the same while pods come and go.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.networkpolicy.core.model import Block, Policy
from podwire.emulator.base.memo import Memo

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.networkpolicy.core.model import Labels, Pods, Port

# Marks new connections that a rule for sent packets accepts; weave-npc's mark.
ACCEPTED: Final = "0x40000/0x40000"
MAX_COMMENT: Final = 255  # iptables' limit
MAX_SET_NAME: Final = 31  # ipset's limit
_DIGEST_LENGTH: Final = 24
# By IP version, the packets that no policy stops: multicast, and neighbor discovery, without which
# pods on one bridge could not reach each other.
_ALWAYS_ALLOWED: Final = {
    4: ("-d 224.0.0.0/4",),
    6: (
        "-d ff00::/8",
        "-p ipv6-icmp -m icmp6 --icmpv6-type 135",
        "-p ipv6-icmp -m icmp6 --icmpv6-type 136",
    ),
}


class Layout(NamedTuple):
    """Where a pod network has its rules.

    ``pod_devices`` is the pods' bridge, or a pattern for their veths, such as ``cali+``.
    ``chain`` and ``set_prefix`` begin the names of chains and IP sets; ``program`` is the name in
    logs and requests.  ``last_hooks`` are further rules for the beginning of FORWARD.
    With ``is_on_demand``, a node has the chains only while the cluster has a policy.
    """

    program: str
    pod_devices: str
    chain: str
    set_prefix: str
    last_hooks: tuple[str, ...] = ()
    version: int = 4
    is_on_demand: bool = False

    def of(self, version: int) -> Layout:
        """Return the layout of an IP version: both share the names of sets, so IPv6 adds a 6."""
        if version == self.version:
            return self
        return self._replace(set_prefix=f"{self.set_prefix.rstrip('-')}6-", version=version)

    @property
    def chains(self) -> tuple[str, ...]:
        """The names of all its chains."""
        return tuple(self.chain + end for end in ("", "-INGRESS", "-EGRESS", "-EGRESS-CUSTOM"))

    @property
    def hooks(self) -> tuple[str, ...]:
        """The first rules of FORWARD; they precede kube-proxy's, which accept some packets."""
        return (
            f"-i {self.pod_devices} -j {self.chain}-EGRESS",
            f"-o {self.pod_devices} -j {self.chain}",
            f"-o {self.pod_devices} -j DROP",
            *self.last_hooks,
        )

    def isolated(self, direction: str) -> str:
        """Return the name of the set of pods that a policy selects for this direction."""
        return f"{self.set_prefix}isolated-{direction}"


def _fixed_chains(layout: Layout) -> str:
    """Return the input for iptables-restore that is the same for all policies."""
    chain = layout.chain

    def allow(name: str, target: str) -> str:
        matches = _ALWAYS_ALLOWED[layout.version]
        return "\n".join(f"-A {name} {match} -j {target}" for match in matches)

    declarations = "\n".join(f":{name} - [0:0]" for name in layout.chains)
    return f"""*filter
{declarations}
-A {chain} -m state --state RELATED,ESTABLISHED -j ACCEPT
{allow(chain, "ACCEPT")}
-A {chain} -m set ! --match-set {layout.isolated("ingress")} dst -j ACCEPT
-A {chain} -j {chain}-INGRESS
-A {chain}-EGRESS -m state --state RELATED,ESTABLISHED -j RETURN
-A {chain}-EGRESS -m addrtype --dst-type LOCAL -j RETURN
{allow(chain + "-EGRESS", "RETURN")}
-A {chain}-EGRESS -m set ! --match-set {layout.isolated("egress")} src -j RETURN
-A {chain}-EGRESS -j {chain}-EGRESS-CUSTOM
-A {chain}-EGRESS -m mark ! --mark {ACCEPTED} -j DROP
"""


class Pod(NamedTuple):
    """A pod with an address; ``ports`` are its named ports: name → (protocol, port)."""

    namespace: str
    name: str
    ip: str
    is_local: bool
    labels: Mapping[str, str]
    ports: Mapping[str, tuple[str, int]]


class IpSet(NamedTuple):
    """An IP set that rules refer to."""

    kind: str
    members: frozenset[str]


class Rules(NamedTuple):
    """What a node's kernel has to have: sets by name, and input for iptables-restore."""

    sets: Mapping[str, IpSet]
    text: str


class _Match(NamedTuple):
    """Some addresses: the words of a rule that match them, and their description in a comment.

    ``words`` is a template, since the addresses can be a packet's source or its destination.
    ``pods`` are those behind the addresses, whose named ports a rule can refer to.
    """

    words: str
    comment: str
    pods: Sequence[Pod] = ()

    def as_source(self) -> str:
        return self.words.format(side="src", option="-s")

    def as_destination(self) -> str:
        return self.words.format(side="dst", option="-d")


@dataclass(eq=False)
class _Cluster:
    """Everything that the rules of a policy depend on, apart from the policy itself."""

    layout: Layout
    pods: Sequence[Pod]
    namespaces: Mapping[str, Mapping[str, str]]


class _Compiler:
    """Collects the IP sets and the lines of rules that one policy needs on a node."""

    def __init__(self, cluster: _Cluster) -> None:
        self._layout = cluster.layout
        self._pods = cluster.pods
        self._namespaces = cluster.namespaces
        self.sets: dict[str, IpSet] = {}
        self.lines: list[str] = []
        # The addresses of the local pods that it selects, for each of its directions.
        self.isolated: dict[str, list[str]] = {}

    def add(self, policy: Policy) -> None:
        """Add the rules of one policy."""
        selected = []
        for pod in self._pods:
            if pod.is_local and policy.selects(pod.namespace, pod.labels):
                selected.append(pod)
        if not selected:
            return
        own = self._pod_match(selected, policy.namespace, policy.pods, scope="local")
        for direction in policy.directions:
            self.isolated[direction] = [pod.ip for pod in selected]
            for rule in policy.rules(direction):
                for peer in self._peer_matches(rule.peers, policy.namespace):
                    if direction == "ingress":
                        self._accept(direction, source=peer, destination=own, ports=rule.ports)
                    else:
                        self._accept(direction, source=own, destination=peer, ports=rule.ports)

    def _accept(
        self, direction: str, source: _Match, destination: _Match, ports: Sequence[Port]
    ) -> None:
        """Add one rule for each port, or a single one for all traffic."""
        if direction == "ingress":
            chain, target = f"{self._layout.chain}-INGRESS", "ACCEPT"
        else:
            chain, target = f"{self._layout.chain}-EGRESS-CUSTOM", f"MARK --set-xmark {ACCEPTED}"
        text = f"{source.comment} -> {destination.comment} ({direction})"
        comment = f'-m comment --comment "{text[:MAX_COMMENT]}"'
        addresses = source.as_source(), destination.as_destination()
        for protocol_words, port_words in self._port_matches(destination, ports):
            words = (protocol_words, *addresses, port_words, comment, f"-j {target}")
            self.lines.append(f"-A {chain} {' '.join(filter(None, words))}\n")

    def _port_matches(
        self, destination: _Match, ports: Sequence[Port]
    ) -> Iterator[tuple[str, str]]:
        """Yield for each port the words that match its protocol, and those for its number."""
        if not ports:
            yield "", ""
        for protocol, port, last in ports:
            if isinstance(port, str):
                name = self._named_port_set(destination, protocol, port)
                yield "", f"-m set --match-set {name} dst,dst"
            elif port is None:
                yield f"-p {protocol}", ""
            elif last:
                yield f"-p {protocol}", f"-m {protocol} --dport {port}:{last}"
            else:
                yield f"-p {protocol}", f"-m {protocol} --dport {port}"

    def _named_port_set(self, destination: _Match, protocol: str, port_name: str) -> str:
        """Add a set of addresses with ports, because each pod has its own number for a name."""
        members = []
        for pod in destination.pods:
            if port_name in pod.ports:
                declared_protocol, number = pod.ports[port_name]
                if declared_protocol == protocol:
                    members.append(f"{pod.ip},{protocol}:{number}")
        meaning = f"{destination.comment} {protocol} {port_name}"
        return self._add_set("hash:ip,port", members, meaning)

    def _peer_matches(
        self, peers: Sequence[Block | Pods | None], namespace: str
    ) -> Iterator[_Match]:
        for peer in peers:
            if peer is None:
                yield _Match(words="", comment="anywhere", pods=self._pods)
            elif not isinstance(peer, Block):
                yield self._selector_match(peer, namespace)
            elif peer.version == self._layout.version:
                yield self._block_match(peer)

    def _selector_match(self, peer: Pods, policy_namespace: str) -> _Match:
        if peer.namespaces is None:
            namespaces, where = {policy_namespace}, policy_namespace
        else:
            namespaces, where = set(), f"selector: {_selector_text(peer.namespaces.written)}"
            for name, labels in self._namespaces.items():
                if peer.namespaces.parsed.matches(labels):
                    namespaces.add(name)
        matches = peer.labels.parsed.matches
        pods = [pod for pod in self._pods if pod.namespace in namespaces and matches(pod.labels)]
        return self._pod_match(pods, where, peer.labels, scope="all")

    def _block_match(self, block: Block) -> _Match:
        words, comment = f"{{option}} {block.cidr}", f"cidr: {block.cidr}"
        if block.excepted:
            comment += f" except [{','.join(block.excepted)}]"
            name = self._add_set("hash:net", block.excepted, comment)
            words += f" -m set ! --match-set {name} {{side}}"
        return _Match(words, comment)

    def _pod_match(self, pods: Sequence[Pod], where: str, selector: Labels, scope: str) -> _Match:
        """Match pods by a set; ``scope`` separates the set of local pods from that of all."""
        comment = f"pods: namespace: {where}, selector: {_selector_text(selector.written)}"
        name = self._add_set("hash:ip", [pod.ip for pod in pods], f"{scope} {comment}")
        return _Match(f"-m set --match-set {name} {{side}}", comment, pods)

    def _add_set(self, kind: str, members: Iterable[str], meaning: str) -> str:
        """Add a set and return its name, which depends on its meaning and not on its members."""
        digest = hashlib.sha1(f"{kind} {meaning}".encode()).hexdigest()
        name = f"{self._layout.set_prefix}{digest[:_DIGEST_LENGTH]}"[:MAX_SET_NAME]
        self.sets[name] = IpSet(kind, frozenset(members))
        return name


def _selector_text(selector: Mapping[str, Any]) -> str:
    """Return a selector as text without quotes; it is complete, because it names a set."""
    terms = []
    for key, value in sorted((selector.get("matchLabels") or {}).items()):
        terms.append(f"{key}={value}")
    for expression in selector.get("matchExpressions") or ():
        terms.append(json.dumps(expression, sort_keys=True))
    return ",".join(terms).replace('"', "")


def _compile(policy: Policy, cluster: _Cluster) -> _Compiler:
    compiler = _Compiler(cluster)
    compiler.add(policy)
    return compiler


def compile_policies(
    layout: Layout,
    policies: Iterable[Mapping[str, Any]],
    pods: Sequence[Pod],
    namespaces: Mapping[str, Mapping[str, str]],
    memo: Memo | None = None,
) -> Rules:
    """Return the rules of a node; ``namespaces`` are their labels by name.

    ``pods`` have addresses of the layout's IP version.  With the ``memo`` of the previous call, a
    policy is compiled again only if it, a pod or a namespace has changed.
    """
    memo = memo or Memo()
    memo.start_run()
    # An unchanged cluster stays the same object, so the pods are compared once, not per policy.
    cluster = memo.call("", _Cluster, layout, pods, namespaces)
    by_name = {(obj["metadata"]["namespace"], obj["metadata"]["name"]): obj for obj in policies}
    sets: dict[str, IpSet] = {}
    lines: list[str] = []
    isolated: dict[str, list[str]] = {"ingress": [], "egress": []}
    for name in sorted(by_name):
        compiled = memo.call(name, _compile, memo.call(name, Policy, by_name[name]), cluster)
        sets |= compiled.sets
        lines += compiled.lines
        for direction, addresses in compiled.isolated.items():
            isolated[direction] += addresses
    isolated_sets = {
        layout.isolated(direction): IpSet("hash:ip", frozenset(addresses))
        for direction, addresses in isolated.items()
    }
    distinct_lines = "".join(dict.fromkeys(lines))
    return Rules(isolated_sets | sets, f"{_fixed_chains(layout)}{distinct_lines}COMMIT\n")
