"""Which subnet a node takes, what it logs, and how it follows the other nodes' leases."""

from __future__ import annotations

import json
import random

from podwire.agents.flannel.core.config import parse_network_config
from podwire.agents.flannel.core.lease import Lease, LeaseAttrs
from podwire.agents.flannel.core.leaser import Create, Decision, Reuse, SubnetLeaser
from podwire.agents.flannel.core.view import ChangeKind, LeaseChange, LeaseView
from podwire.emulator.net.addr import Prefix, parse_ip

P = Prefix.parse_any
OWN, FORMER, OTHER = (parse_ip(f"172.17.4.{host}") for host in (1, 2, 3))
DUAL_STACK = {"EnableIPv6": True, "IPv6Network": "fd00::/56"}
PICKING = "Picking subnet in range 10.2.1.0 ... 10.2.255.0"


class LastChoice(random.Random):
    """Chooses the last candidate, which shows how many there were."""

    def randrange(self, stop: int) -> int:
        return stop - 1


def subnet(number: int) -> Prefix:
    return P(f"10.2.{number}.0/24")


def subnet6(number: int) -> Prefix:
    return P(f"fd00:0:0:{number:x}::/64")


def lease(number: int, owner: int, ipv6: Prefix | None = None) -> Lease:
    return Lease(subnet(number), LeaseAttrs(owner), ipv6=ipv6)


def leaser(fields: dict | None = None, *, previous=None, **options) -> SubnetLeaser:
    document = {"Network": "10.2.0.0/16"} | (fields or {})
    config = parse_network_config(json.dumps(document).encode())
    return SubnetLeaser(config, OWN, previous=previous, rng=LastChoice(), **options)


def test_incompatible_leases_of_the_node_are_deleted_before_its_good_one_is_reused() -> None:
    bad, good = lease(0, OWN), lease(7, OWN)
    notes = (
        "Found lease (10.2.0.0/24) for current IP (172.17.4.1) but not compatible with current"
        " config, deleting",
        "Found lease (ip: 10.2.7.0/24 ipv6: ::/0) for current IP (172.17.4.1), reusing",
    )
    assert leaser().propose([lease(5, OTHER), bad, good]) == Decision(Reuse(good), (bad,), notes)


def test_a_dual_stack_lease_is_reused_only_if_both_subnets_are_compatible() -> None:
    good = lease(7, OWN, subnet6(7))
    note = (
        "Found lease (ip: 10.2.7.0/24 ipv6: fd00:0:0:7::/64) for current IP (172.17.4.1), reusing"
    )
    assert leaser(DUAL_STACK).propose([good]) == Decision(Reuse(good), (), (note,))
    for bad in (lease(0, OWN, subnet6(7)), lease(7, OWN, subnet6(0)), lease(7, OWN)):
        assert leaser(DUAL_STACK).propose([bad]).delete == (bad,)


def test_a_node_with_a_new_address_keeps_the_lease_of_its_previous_subnet() -> None:
    moved = leaser(previous=subnet(7), former_ips=frozenset({FORMER}))
    kept = lease(7, FORMER)
    note = "Found previously leased subnet (10.2.7.0/24), reusing"
    assert moved.propose([lease(6, FORMER), kept]) == Decision(Reuse(kept), (), (note,))
    # Another node has taken the subnet, or the lease does not fit the configuration.
    for unusable in (lease(7, OTHER), lease(7, FORMER, subnet6(7))):
        assert moved.propose([unusable]) == Decision(Create(subnet(101)), (), (PICKING,))


def test_the_previous_ipv6_subnet_also_identifies_a_former_lease() -> None:
    moved = leaser(DUAL_STACK, previous6=subnet6(9), former_ips=frozenset({FORMER}))
    kept = lease(7, FORMER, subnet6(9))
    assert moved.propose([lease(6, FORMER, subnet6(6)), kept]).action == Reuse(kept)


def test_a_free_previous_subnet_is_taken_only_if_it_is_compatible() -> None:
    assert leaser(previous=subnet(7)).propose([lease(6, OTHER)]) == Decision(
        Create(subnet(7)), (), ("Found previously leased subnet (10.2.7.0/24), reusing",)
    )
    ignored = (
        "Found previously leased subnet (10.2.0.0/24) that is not compatible with the Etcd network"
        " config, ignoring"
    )
    assert leaser(previous=subnet(0)).propose([]).notes == (ignored, PICKING)


def test_each_family_chooses_among_its_first_100_free_subnets() -> None:
    leases = [lease(1, OTHER), lease(2, OTHER, subnet6(1)), Lease(P("10.2.4.0/22"), LeaseAttrs(9))]
    picking6 = "Picking ipv6 subnet in range fd00:0:0:1:: ... fd00:0:0:ff::"
    assert leaser(DUAL_STACK).propose(leases) == Decision(
        Create(subnet(106), subnet6(101)), (), (PICKING, picking6)
    )


def test_a_lost_race_widens_the_choice_eightfold() -> None:
    node = leaser({"SubnetLen": 26})
    node.lost_race()
    assert node.propose([]).action == Create(P("10.2.200.0/26"))


def test_the_view_reports_each_change_and_counts_the_leases_of_each_node() -> None:
    view = LeaseView(subnet(1))
    first, second, moved = lease(3, OTHER), lease(2, OTHER), lease(3, FORMER)

    def counts() -> tuple[int, int]:
        return view.held_by(OTHER), view.held_by(FORMER)

    added = [LeaseChange(ChangeKind.ADDED, first), LeaseChange(ChangeKind.ADDED, second)]
    assert view.reset([lease(1, OTHER), first, second]) == added
    assert (view.leases(), counts()) == ((second, first), (2, 0))
    renewed = second._replace(mod_revision=9)
    assert (view.put(renewed), view.get(subnet(2)), counts()) == ([], renewed, (2, 0))
    assert (view.put(moved), counts()) == ([LeaseChange(ChangeKind.CHANGED, moved, first)], (1, 1))
    assert view.reset([moved]) == [LeaseChange(ChangeKind.REMOVED, renewed, renewed)]
    assert (view.remove(subnet(2)), view.get(subnet(2)), counts()) == ([], None, (0, 1))


def test_an_assigned_subnet_replaces_the_nodes_lease_and_that_of_its_former_owner() -> None:
    own, stale, other = lease(7, OWN), lease(0, FORMER), lease(1, OTHER)
    decision = leaser(previous=subnet(7), assigned=[subnet(0)]).propose([stale, other, own])
    assert (decision.action, decision.delete) == (Create(subnet(0)), (own, stale))


def test_the_lease_of_an_assigned_subnet_is_reused_even_if_it_is_the_first() -> None:
    own = lease(0, OWN)
    assert leaser(assigned=[subnet(0)]).propose([own]).action == Reuse(own)


def test_a_family_without_an_assigned_subnet_is_picked() -> None:
    decision = leaser(DUAL_STACK, assigned=[subnet6(0)]).propose([])
    assert decision.action == Create(subnet(100), subnet6(0))
