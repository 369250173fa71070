"""The messages with which diagnosis checks name resolution, without sending a query."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypedDict

if TYPE_CHECKING:
    from podwire.emulator.host.control.reasons import Reason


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


class DnsRequest(TypedDict):
    """What a replica of CoreDNS is asked: a ``name`` of one resolver, or else all Services."""

    name: str
    resolvers: list[PodResolver]
    services: list[dict[str, Any]]
    slices: list[dict[str, Any]]
    # The replica's ConfigMap, if it has one, and the Corefile that clusters start with.
    config_map: dict[str, Any] | None
    standard: str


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


class DnsReview(TypedDict):
    """The result of a ``DnsRequest``."""

    # To the request's name; None if the replica is down.
    answer: DnsAnswer | None
    # What is wrong with the replica or its Corefile, and whether its answers already show it.
    reason: Reason | None
    is_in_effect: bool
