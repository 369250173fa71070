"""The messages with which diagnosis checks name resolution, without sending a query."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Literal, TypedDict

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason

# The cluster domain, unless the kubelets are configured with another one.
DEFAULT_DOMAIN: Final = "cluster.local"


class PodResolver(TypedDict):
    """A resolver configuration, and the pods of one namespace that have it."""

    namespace: str
    pods: list[str]
    libc: str
    # The text in effect, and what the kubelet wrote if the file differs from that.
    resolv_conf: str
    original: str
    # What hostAliases or a user added to /etc/hosts: the line's number, the address and a name.
    hosts: list[tuple[int, str, str]]
    # The journal's time since which the first pod has these settings; only a request may know it.
    settings_time: float | None


class ConfigFile(TypedDict):
    """A file that a replica of CoreDNS gets from a ConfigMap of its namespace."""

    config_map: str
    key: str
    text: str


class ConfigUndo(TypedDict):
    """The undo of a change to one of these ConfigMaps."""

    config_map: str
    # The change's time in the journal, the change as a clause, and the undo as an imperative.
    time: float
    clause: str
    action: str
    commands: list[list[str]]
    # The Corefile afterwards, if it is in this ConfigMap, and the other files; None is no file.
    corefile: str | None
    files: dict[str, str | None]


class DnsRequest(TypedDict):
    """What a replica of CoreDNS is asked: a ``name`` of one resolver, or else all Services."""

    name: str
    resolvers: list[PodResolver]
    services: list[dict[str, Any]]
    slices: list[dict[str, Any]]
    # The replica's ConfigMap, if it has one, and the Corefile that clusters start with.
    config_map: dict[str, Any] | None
    standard: str
    # The error of the name's real lookup, or "".
    error: str
    # The other files by their paths, and the undos, the newest and smallest first.
    files: dict[str, ConfigFile]
    undos: list[ConfigUndo]
    # The kubelets' cluster domain, in which the Services must have their names.
    domain: str


class DnsAnswer(TypedDict):
    """What a replica would answer to the deciding query of a lookup."""

    question: str
    # The addresses, or else an error such as NXDOMAIN.
    addresses: list[str]
    error: str
    # The plugin that answers, or ""; and in words with its line, and a rule that precedes it.
    plugin: str
    answered_by: str
    # The address to which a query is forwarded, or "".
    upstream: str
    # The name that a rewrite rule makes of the question, or "".
    rewritten: str


class DnsCapture(TypedDict):
    """A pod's lookup of a Service that ends in one of the pod's own search domains."""

    namespace: str
    pod: str
    # The name as the program has it, the Service's full name, and the name that is answered.
    name: str
    wanted: str
    question: str
    # A clause on the plugin that answers, and its response.
    response: str


class UpstreamQuery(TypedDict):
    """A query that a replica forwards during a pod's lookup, which must wait for the response."""

    # The addresses and ports that it tries until it gives up, and "udp" or "tcp".
    servers: list[tuple[str, int]]
    protocol: Literal["udp", "tcp"]
    # The cause if none of them responds, with the undo of the change that has chosen them.
    reason: Reason


class DnsReview(TypedDict):
    """The result of a ``DnsRequest``."""

    # To the request's name; None if the replica is down.
    answer: DnsAnswer | None
    # What is wrong with the replica or its Corefile, and whether its answers already show it.
    reason: Reason | None
    is_in_effect: bool
    captures: list[DnsCapture]
    # For the request's name; otherwise, those without whose responses Services do not resolve.
    upstream_queries: list[UpstreamQuery]
    # For a name that is not a Service's: whether the Corefile is meant to serve it, and the newest
    # change that has altered the answer.  Otherwise False and None.
    is_served: bool
    former: Reason | None
    # The running server's settings without effect.
    ignored: list[str]
