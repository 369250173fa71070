"""NetworkPolicies as iptables rules, in chains laid out like those of weave-npc.

Frames between pods of one bridge pass the chain FORWARD as well.  So each node decides about what
its own pods receive and send: a pod that a policy selects gets and sends only what a rule accepts.
Each IP version has the same chains, with separate sets.
"""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.networkpolicy.core.model import Block, Policy

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.agents.networkpolicy.core.model import Labels, Pods, Port

# Marks new connections that a rule for sent packets accepts; weave-npc's mark.
ACCEPTED: Final = "0x40000/0x40000"
MAX_COMMENT: Final = 255  # iptables' limit
# By IP version, the packets that no policy stops: multicast, and neighbor discovery, without which
# pods on one bridge could not reach each other.
_ALWAYS_ALLOWED: Final = {
    4: ("-d 224.0.0.0/4",),
    6: ("-d ff00::/8", *(f"-p ipv6-icmp -m icmp6 --icmpv6-type {kind}" for kind in (135, 136))),
}


class Layout(NamedTuple):
    """Where a pod network has its rules.

    ``chain`` and ``set_prefix`` begin the names of chains and IP sets; ``program`` is the name in
    logs and requests.  ``last_hooks`` are further rules for the beginning of FORWARD.
    """

    program: str
    bridge: str
    chain: str
    set_prefix: str
    last_hooks: tuple[str, ...] = ()
    version: int = 4

    def of(self, version: int) -> Layout:
        """Return the layout of an IP version: both share the names of sets, so IPv6 adds a 6."""
        if version == self.version:
            return self
        return self._replace(set_prefix=f"{self.set_prefix.rstrip('-')}6-", version=version)

    @property
    def hooks(self) -> tuple[str, ...]:
        """The first rules of FORWARD; they precede kube-proxy's, which accept some packets."""
        return (
            f"-i {self.bridge} -j {self.chain}-EGRESS",
            f"-o {self.bridge} -j {self.chain}",
            f"-o {self.bridge} -j DROP",
            *self.last_hooks,
        )

    def isolated(self, direction: str) -> str:
        """The name of the set of pods that a policy selects for this direction."""
        return f"{self.set_prefix}isolated-{direction}"


def _fixed_chains(layout: Layout) -> str:
    chain = layout.chain

    def allow(name: str, verdict: str) -> str:
        return "\n".join(
            f"-A {name} {each} -j {verdict}" for each in _ALWAYS_ALLOWED[layout.version]
        )

    return f"""*filter
:{chain} - [0:0]
:{chain}-INGRESS - [0:0]
:{chain}-EGRESS - [0:0]
:{chain}-EGRESS-CUSTOM - [0:0]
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
    """Packets from or to some addresses: words of a rule, and how a comment calls them.

    ``pods`` are those behind the addresses, if it is about pods.
    """

    words: str
    comment: str
    pods: Sequence[Pod] = ()


class _Compiler:
    def __init__(
        self, layout: Layout, pods: Sequence[Pod], namespaces: Mapping[str, Mapping[str, str]]
    ) -> None:
        self._layout = layout
        self._pods = pods
        self._namespaces = namespaces
        self.sets = {
            layout.isolated("ingress"): IpSet("hash:ip", frozenset()),
            layout.isolated("egress"): IpSet("hash:ip", frozenset()),
        }
        self.lines: list[str] = []

    def add(self, policy: Policy) -> None:
        """Add the rules of one policy."""
        selected = [
            pod for pod in self._pods if pod.is_local and policy.selects(pod.namespace, pod.labels)
        ]
        if not selected:
            return
        own = self._pod_match(selected, policy.namespace, policy.pods, "local")
        for direction in policy.directions:
            self._isolate(direction, selected)
            for rule in policy.rules(direction):
                for peer in self._peers(rule.peers, policy.namespace):
                    source, destination = (peer, own) if direction == "ingress" else (own, peer)
                    self._accept(direction, source, destination, rule.ports)

    def _isolate(self, direction: str, pods: Iterable[Pod]) -> None:
        name = self._layout.isolated(direction)
        known = self.sets[name]
        self.sets[name] = known._replace(members=known.members | {pod.ip for pod in pods})

    def _accept(
        self, direction: str, source: _Match, destination: _Match, ports: Sequence[Port]
    ) -> None:
        chain, target = f"{self._layout.chain}-INGRESS", "ACCEPT"
        if direction == "egress":
            chain, target = f"{self._layout.chain}-EGRESS-CUSTOM", f"MARK --set-xmark {ACCEPTED}"
        text = f"{source.comment} -> {destination.comment} ({direction})"
        comment = f'-m comment --comment "{text[:MAX_COMMENT]}"'
        addresses = [source.words.format("src", "-s"), destination.words.format("dst", "-d")]
        for protocol, port in self._ports(destination, ports):
            words = (protocol, *addresses, port, comment, f"-j {target}")
            line = f"-A {chain} {' '.join(filter(None, words))}"
            if line not in self.lines:
                self.lines.append(line)

    def _ports(self, destination: _Match, ports: Sequence[Port]) -> Iterator[tuple[str, str]]:
        if not ports:
            yield "", ""
            return
        for protocol, port, last in ports:
            if isinstance(port, str):
                members = frozenset(
                    f"{pod.ip},{protocol}:{pod.ports[port][1]}"
                    for pod in destination.pods
                    if pod.ports.get(port, ("", 0))[0] == protocol
                )
                name = self._set(
                    "hash:ip,port", members, f"{destination.comment} {protocol} {port}"
                )
                yield "", f"-m set --match-set {name} dst,dst"
            elif port is None:
                yield f"-p {protocol}", ""
            else:
                numbers = f"{port}:{last}" if last else port
                yield f"-p {protocol}", f"-m {protocol} --dport {numbers}"

    def _peers(self, peers: Sequence[Block | Pods | None], namespace: str) -> Iterator[_Match]:
        for peer in peers:
            if peer is None:
                yield _Match("", "anywhere", self._pods)
            elif not isinstance(peer, Block):
                yield self._selected(peer, namespace)
            elif peer.version == self._layout.version:
                yield self._block(peer)

    def _selected(self, peer: Pods, namespace: str) -> _Match:
        names, where = {namespace}, namespace
        if (spaces := peer.namespaces) is not None:
            names = {name for name, each in self._namespaces.items() if spaces.parsed.matches(each)}
            where = f"selector: {_text(spaces.written)}"
        matches = peer.labels.parsed.matches
        pods = [pod for pod in self._pods if pod.namespace in names and matches(pod.labels)]
        return self._pod_match(pods, where, peer.labels, "all")

    def _block(self, block: Block) -> _Match:
        cidr, excepted = block
        words, comment = f"{{1}} {cidr}", f"cidr: {cidr}"
        if excepted:
            comment += f" except [{','.join(excepted)}]"
            name = self._set("hash:net", frozenset(excepted), comment)
            words += f" -m set ! --match-set {name} {{0}}"
        return _Match(words, comment)

    def _pod_match(
        self, pods: Sequence[Pod], namespaces: str, selector: Labels, which: str
    ) -> _Match:
        comment = f"pods: namespace: {namespaces}, selector: {_text(selector.written)}"
        name = self._set("hash:ip", frozenset(pod.ip for pod in pods), f"{which} {comment}")
        return _Match(f"-m set --match-set {name} {{0}}", comment, pods)

    def _set(self, kind: str, members: frozenset[str], meaning: str) -> str:
        """A set whose name stays the same while its members change."""
        # Names have 31 characters at most.
        digest = hashlib.sha1(f"{kind} {meaning}".encode()).hexdigest()
        name = f"{self._layout.set_prefix}{digest[:24]}"[:31]
        self.sets[name] = IpSet(kind, members)
        return name


def _text(selector: Mapping[str, Any]) -> str:
    """A selector as text without quotes; it is complete, because it names the selector's set."""
    labels = sorted((selector.get("matchLabels") or {}).items())
    terms = [json.dumps(term, sort_keys=True) for term in selector.get("matchExpressions") or ()]
    text = ",".join([*(f"{key}={value}" for key, value in labels), *terms])
    return text.replace('"', "")


def compile_policies(
    layout: Layout,
    policies: Iterable[Mapping[str, Any]],
    pods: Sequence[Pod],
    namespaces: Mapping[str, Mapping[str, str]],
) -> Rules:
    """Return the rules of a node; ``namespaces`` are their labels by name.

    ``pods`` have addresses of the layout's IP version.
    """
    compiler = _Compiler(layout, pods, namespaces)
    for policy in sorted(map(Policy, policies), key=lambda each: (each.namespace, each.name)):
        compiler.add(policy)
    lines = "".join(f"{line}\n" for line in compiler.lines)
    return Rules(compiler.sets, f"{_fixed_chains(layout)}{lines}COMMIT\n")
