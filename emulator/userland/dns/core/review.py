"""Compares a replica of CoreDNS with the API's objects, and gives the reason for a difference.

A review looks up names without sending a query: the one name of a trace, or else those of all
Services and those that the Corefile serves itself.  It does so in the *running* server, and in one
that is built from the *stored* ConfigMaps.  If the stored one is wrong, ``repairs`` finds the
mistake.  If only the running one is, the replica is outdated.

Two wrong results are not simply the Corefile's fault, and are reported separately:

- A *capture*: a pod's own search domain turns a Service's name into one that a wildcard answers.
- A *former* answer: the traced name resolved differently before a change, which may be intended.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING

from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.userland.dns.core import review_texts as texts
from podwire.emulator.userland.dns.core.checks import absolute_check, checks
from podwire.emulator.userland.dns.core.cluster import ClusterNames
from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.fixed_settings import ignored_settings
from podwire.emulator.userland.dns.core.message import fqdn, under
from podwire.emulator.userland.dns.core.repairs import Repairs
from podwire.emulator.userland.dns.core.resolv_conf import candidates
from podwire.emulator.userland.dns.core.verdict import Requirements
from podwire.emulator.userland.dns.core.versions import Bench, Version

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.host.control.dns_review import (
        DnsAnswer,
        DnsCapture,
        DnsRequest,
        DnsReview,
        UpstreamQuery,
    )
    from podwire.emulator.userland.dns.core.checks import Check
    from podwire.emulator.userland.dns.core.dry_run import Outcome
    from podwire.emulator.userland.dns.core.repairs import Repair
    from podwire.emulator.userland.dns.core.verdict import ConfigAssessment
    from podwire.emulator.userland.dns.core.versions import Replica


def review(
    replica: Replica, request: DnsRequest, port: int, probes: Mapping[str, int]
) -> DnsReview:
    """Assess what a replica serves, and what it would serve after a restart."""
    return _Review(replica, request, port, probes).result()


def _cluster_names(replica: Replica, request: DnsRequest) -> ClusterNames:
    """Return the names that a replica should know."""
    names = ClusterNames(pods=replica.given.cluster.pods)
    for each in request["services"]:
        names.service_changed(None, each)
        names.namespaces.add(each["metadata"]["namespace"])
    for each in request["slices"]:
        names.slice_changed(None, each)
    return names


class _Review:
    """The steps of one review."""

    def __init__(
        self, replica: Replica, request: DnsRequest, port: int, probes: Mapping[str, int]
    ) -> None:
        self._replica = replica
        self._request = request
        self._names = _cluster_names(replica, request)
        self._actual = Requirements(replica.given, port, probes)
        ideal = replica.given._replace(cluster=self._names, is_synced=lambda: True)
        domain = request["domain"]
        self._zone = fqdn(domain)
        self._bench = Bench(replica, Requirements(ideal, port, probes), domain)
        config_map = request["config_map"]
        files = {path: file["text"] for path, file in request["files"].items()}
        self._stored = Version(config_map["data"]["Corefile"] if config_map else None, files)
        self._is_loaded = self._has_loaded_stored_version()

    def _has_loaded_stored_version(self) -> bool:
        replica = self._replica
        try:
            if self._bench.blocks(self._stored) != replica.loaded:
                return False
            return all(replica.given.read(p) == text for p, text in self._stored.files.items())
        except CorefileError, OSError:
            return False

    @cached_property
    def _repairs(self) -> Repairs:
        name = self._request["name"]
        undos = self._request["undos"]
        return Repairs(self._bench, self._stored, undos, asked=fqdn(name) if name else "")

    def result(self) -> DnsReview:
        """Run the review."""
        request = self._request
        # With the standard Corefile, an answer can be wrong only if the replica's objects are.
        is_standard = self._is_loaded and self._stored.corefile == request["standard"]
        served = self._replica.given.cluster if is_standard else None
        asked = list(checks(request, self._names, served))
        captured = self._captured(asked)
        wanted = [check for check in asked if check not in captured]
        if request["name"]:
            wanted = list(map(self._with_expectation, wanted))
        elif self._is_loaded and not is_standard:
            wanted += self._own_checks()

        running = self._running(wanted)
        is_right = running is not None and not running.problem
        stored = self._bench.assess(self._stored, () if is_right and self._is_loaded else wanted)
        reason = None
        if stored.problem and not self._is_delegated(stored):
            reason = self._of_stored(stored, wanted, is_pending=is_right and not self._is_loaded)
        elif running and running.problem and not stored.problem:
            reason = texts.of_replica(running, is_loaded=self._is_loaded)
        elif not request["name"] and not is_standard:
            reason = self._forwarding_loop()
        result: DnsReview = {
            "answer": None,
            "reason": reason,
            "is_in_effect": running is not None and not is_right,
            "captures": [_capture(outcome) for outcome in captured.values()],
            "upstream_queries": self._upstream_queries(wanted),
            "is_served": False,
            "former": None,
            "ignored": [],
        }
        if live := self._replica.live:
            result["ignored"] = ignored_settings(self._replica.argv, live.unused)
        if request["name"]:
            # A pod that asks another server has no check.
            check = asked[0] if asked else absolute_check(fqdn(request["name"]))
            result["answer"] = self._answer(check) if asked else None
            result["is_served"] = self._is_served(check)
            result["former"] = None if reason else self._former(check)
            result["captures"] += self._own_name_captured(check)
        return result

    def _running(self, wanted: Sequence[Check]) -> ConfigAssessment | None:
        replica = self._replica
        if replica.live is None:
            return None
        return self._actual.verdict(lambda: replica.loaded, wanted, replica.live)

    def _answer(self, check: Check) -> DnsAnswer | None:
        running = self._running([check])
        if running is None or running.outcome is None:
            return None
        answer = texts.answer_of(running.outcome)
        if not self._is_loaded:
            answer["answered_by"] += " of an earlier Corefile"
        return answer

    def _outcome(self, check: Check, version: Version) -> Outcome | None:
        return self._bench.outcomes(version, [check]).get(check)

    def _of_stored(
        self, verdict: ConfigAssessment, wanted: Sequence[Check], *, is_pending: bool
    ) -> Reason:
        """Explain the problem of the stored configuration, with its repair if there is one."""
        request = self._request
        reason = texts.of_corefile(verdict, is_pending=is_pending)
        repair = self._repairs.best(wanted, self._other_checks, request["standard"])
        return texts.with_repair(reason, repair, request) if repair else reason

    @cached_property
    def _other_checks(self) -> list[Check]:
        """The lookups of Services that the repair for the name of a trace must not break."""
        if not self._request["name"]:
            return []
        others = list(checks({**self._request, "name": ""}, self._names))
        captured = self._captured(others)
        return [check for check in others if check not in captured]

    def _is_in_cluster(self, upstream: str) -> bool:
        """Return whether an address is that of another server in the cluster."""
        names = self._names
        owners = set(filter(None, [names.by_address.get(upstream)]))
        for (namespace, _), endpoints in names.slices.items():
            owners.update((namespace, each.service) for each in endpoints if each.ip == upstream)
        return bool(owners - {("kube-system", "kube-dns")})

    def _is_delegated(self, verdict: ConfigAssessment) -> bool:
        """Return whether a name is left to another server in the cluster, which may know it."""
        return verdict.outcome is not None and self._is_in_cluster(verdict.outcome.trail.upstream)

    # Upstream servers

    def _upstream_queries(self, wanted: Sequence[Check]) -> list[UpstreamQuery]:
        """Return one forwarded query for each set of servers on which lookups depend."""
        if not self._is_loaded or self._replica.live is None:
            return []
        is_traced = bool(self._request["name"])
        if not is_traced:
            of_services = (e for e in wanted if e.has_endpoints and _has_own_domain(e, self._zone))
            wanted = [e for e in of_services if e.service and not e.service.external_name]
        by_servers: dict[frozenset[tuple[str, int]], Outcome] = {}
        for outcome in self._bench.outcomes(self._stored, wanted, without_upstream=True).values():
            if is_traced or not outcome.addresses:
                by_servers.setdefault(_servers_of(outcome), outcome)
        return list(map(self._upstream_query, by_servers.values()))

    def _upstream_query(self, outcome: Outcome) -> UpstreamQuery:
        servers, check = _servers_of(outcome), outcome.check

        def asked_others(version: Version) -> bool:
            earlier = self._bench.outcomes(version, [check], without_upstream=True).get(check)
            if earlier and not servers.isdisjoint(_servers_of(earlier)):
                return False
            return not self._bench.assess(version, [check]).problem

        reason = texts.of_silent_upstream(outcome, sorted(servers))
        if repair := self._repairs.newest_undo(asked_others):
            reason = texts.with_repair(reason, repair, self._request)
        is_tcp = outcome.trail.unanswered[0].tcp
        return {
            "servers": sorted(servers),
            "protocol": "tcp" if is_tcp else "udp",
            "reason": reason,
        }

    # Loops through the Service of cluster DNS

    def _forwarding_loop(self) -> Reason | None:
        """Explain a zone whose queries are forwarded to cluster DNS, and so arrive again."""
        looping = self._looping(self._stored)
        if not looping:
            return None
        reason = texts.of_forwarding_loop(looping[0], self._request)

        def is_correct(version: Version) -> bool:
            if len(self._looping(version)) >= len(looping):
                return False
            return not self._bench.assess(version, list(checks(self._request, self._names))).problem

        repair = self._repairs.newest_undo(is_correct)
        if repair is None:
            return reason
        failing = {outcome.check.name for outcome in looping}
        lost = [name for name in repair.lost if name not in failing]
        return texts.with_repair(reason, repair._replace(lost=lost), self._request)

    def _looping(self, version: Version) -> list[Outcome]:
        """Return the samples of a version's zones that it forwards unchanged to its own Service."""
        samples = list(map(absolute_check, self._bench.own_names(version).samples))
        outcomes = self._bench.outcomes(version, samples).values()
        return [outcome for outcome in outcomes if outcome.trail.loops]

    # Search domains

    def _captured(self, asked: Sequence[Check]) -> dict[Check, Outcome]:
        """Return the lookups that end in a pod's search domain, unless CoreDNS changed later."""
        exposed = [check for check in asked if check.service and _has_own_domain(check, self._zone)]
        captured = {}
        for check, outcome in self._bench.outcomes(self._stored, exposed).items():
            question = outcome.trail.request.name
            if outcome.is_right or question == check.question or under(question, self._zone):
                continue
            if not self._is_broken_by_newer_change(check):
                captured[check] = outcome
        return captured

    def _own_name_captured(self, check: Check) -> list[DnsCapture]:
        """Return the capture of a name that is no Service's, but has other addresses by itself."""
        if check.service or "." not in check.name or not _has_own_domain(check, self._zone):
            return []
        name = fqdn(check.name)
        searched = self._outcome(check._replace(question=name), self._stored)
        plain = self._outcome(absolute_check(name), self._stored)
        if searched is None or plain is None or searched.trail.request.name == name:
            return []
        is_hidden = plain.addresses and plain.addresses != searched.addresses
        return [_capture(searched)] if is_hidden else []

    def _is_broken_by_newer_change(self, check: Check) -> bool:
        """Return whether a lookup worked with a pod's present settings until CoreDNS's changed."""
        if check.settings_time is None:
            return False
        repair = self._repairs.newest_undo(lambda v: not self._bench.assess(v, [check]).problem)
        return bool(repair and repair.undo and repair.undo["time"] > check.settings_time)

    # The Corefile's own names

    def _own_checks(self) -> list[Check]:
        """Return the lookups of the Corefile's own names that are certainly meant to succeed."""
        own = self._bench.own_names(self._stored)
        lookups = list(map(absolute_check, (*own.listed, *own.samples)))
        expected = []
        for check, outcome in self._bench.outcomes(self._stored, lookups).items():
            is_listed = check.name in own.listed and _is_decided_here(outcome)
            if is_listed or outcome.is_discarded or self._has_lost_target(outcome):
                expected.append(check._replace(must_resolve=True))
        return expected

    def _has_lost_target(self, outcome: Outcome) -> bool:
        """Return whether a name that resolved before a change is rewritten to no Service."""
        if outcome.addresses or not under(outcome.trail.rewritten, self._zone):
            return False

        def resolved(version: Version) -> bool:
            earlier = self._outcome(outcome.check, version)
            return earlier is not None and bool(earlier.addresses and earlier.trail.rewritten)

        return bool(self._request["undos"] and self._repairs.newest_undo(resolved))

    def _with_expectation(self, check: Check) -> Check:
        """Expect an address for the name of a failed trace if the configuration has one for it."""
        if not self._request["error"] or self._own_name_captured(check):
            return check
        if check.service:
            # Only the plugin ``kubernetes`` can omit a Service because it has no endpoints.
            empty = None if check.has_endpoints else self._outcome(check, self._stored)
            return check._replace(must_resolve=bool(empty and empty.trail.plugin != "kubernetes"))
        listed = self._bench.own_names(self._stored).listed
        for question in candidates(check.name.lower(), check.config, check.libc):
            if question in listed:
                check = check._replace(question=question)
                break
        outcome = self._outcome(check, self._stored)
        if outcome is None:
            return check
        is_listed = check.question in listed and _is_decided_here(outcome)
        must_resolve = is_listed or outcome.is_discarded or bool(outcome.addresses)
        return check._replace(must_resolve=must_resolve)

    def _is_served(self, check: Check) -> bool:
        """Return whether a rule, an entry or a zone of the Corefile is meant for a name."""
        if check.service:
            return False
        if self._with_expectation(check).must_resolve or self._own_name_captured(check):
            return True
        outcome = self._outcome(check, self._stored)
        if outcome is None:
            return False
        trail = outcome.trail
        if trail.rewritten:
            return True
        # A zone that works can rightly respond that a name does not exist.
        has_failed = self._request["error"] in ("SERVFAIL", "REFUSED")
        return has_failed and (trail.plugin == "file" or trail.forwarded_zone not in ("", "."))

    def _former(self, check: Check) -> Reason | None:
        """Return the newest change that has altered the answer for a name that is no Service's.

        The target of an alias that fails is such a name too.
        """
        is_failed_alias = check.service and check.service.external_name and self._request["error"]
        if (check.service and not is_failed_alias) or not self._request["undos"]:
            return None
        present = self._outcome(check, self._stored)
        if present is None:
            return None

        def answered_otherwise(version: Version) -> bool:
            earlier = self._outcome(check, version)
            if earlier is None or not self._is_better(earlier, present):
                return False
            return not self._bench.assess(version, self._other_checks).problem

        repair = self._repairs.newest_undo(answered_otherwise)
        if repair is None:
            return None
        earlier = self._outcome(check, repair.version)
        if repair.lost and earlier and earlier.addresses:
            repair = self._harmless_repair(earlier) or repair
        kind = "dns-answer" if earlier and earlier.addresses else "dns-upstream"
        symptom = texts.response_text(present)
        if present.trail.upstream and self._request["error"] in ("timeout", "SERVFAIL"):
            symptom += f", and gets no answer from its upstream server {present.trail.upstream}"
        reason = Reason(kind, symptom, remedy="")
        return texts.with_repair(reason, repair, self._request)

    def _harmless_repair(self, earlier: Outcome) -> Repair | None:
        """Return an edit that restores a name's earlier addresses and keeps all other names."""
        wanted = earlier.check._replace(must_resolve=True)
        repair = self._repairs.best([wanted], self._other_checks, self._request["standard"])
        if repair is None or repair.lost:
            return None
        repaired = self._outcome(earlier.check, repair.version)
        is_restored = repaired is not None and set(repaired.addresses) == set(earlier.addresses)
        return repair if is_restored else None

    def _is_better(self, earlier: Outcome, present: Outcome) -> bool:
        """Return whether an earlier version had other addresses, or a server that may have them."""
        if earlier.addresses:
            return set(earlier.addresses) != set(present.addresses)
        if not self._request["error"] or present.addresses:
            return False
        if not earlier.trail.upstream or earlier.trail.destination == present.trail.destination:
            return False
        if self._is_in_cluster(earlier.trail.upstream):
            return True
        if not present.trail.upstream:
            # Nothing shows that an external server has ever known a name that a zone now denies.
            return not present.trail.plugin
        # The same holds if the name's zone was added, and has never had a working server.
        return under(earlier.trail.forwarded_zone, present.trail.forwarded_zone)


def _servers_of(outcome: Outcome) -> frozenset[tuple[str, int]]:
    return frozenset((each.server, each.port) for each in outcome.trail.unanswered)


def _has_own_domain(check: Check, cluster_zone: str) -> bool:
    return any(not under(f"{domain}.", cluster_zone) for domain in check.config.search)


def _is_decided_here(outcome: Outcome) -> bool:
    """Return whether a lookup's result does not depend on an upstream server."""
    return not outcome.trail.upstream


def _capture(outcome: Outcome) -> DnsCapture:
    check = outcome.check
    return {
        "namespace": check.namespace,
        "pod": check.pod,
        "name": check.name,
        "wanted": check.question.rstrip("."),
        "question": outcome.trail.request.name.rstrip("."),
        "response": texts.response_text(outcome),
    }
