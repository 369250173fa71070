"""felix's work for a change does not grow with the policies and pods that it does not concern."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import TYPE_CHECKING
from unittest import mock

from podwire.agents.calico.felix.core.apply import Dataplane
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.elsewhere import Elsewhere, Selection
from podwire.agents.calico.felix.core.model import (
    Endpoint,
    EntityRule,
    Policy,
    PolicyRule,
    Settings,
    State,
)
from podwire.agents.calico.felix.core.rules import Chain
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.resources.kinds import key_of_resource
from podwire.agents.calico.resources.selector import Selector, parse_selector
from podwire.agents.calico.store.datastore import KVPair
from podwire.emulator.base.memo import Memo
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.compute import Desired


def endpoint(number: int) -> Endpoint:
    labels = {"team": "shop", "app": f"app-{number}"}
    return Endpoint(f"pod-{number}", "shop", "node", f"cali{number}", (number + 1,), labels, ())


def app(number: int) -> Selector:
    return parse_selector(f"team == 'shop' && app == 'app-{number}'")


def policy(number: int, peer: int) -> Policy:
    allow = PolicyRule(
        "Allow", "tcp", source=EntityRule(app(peer)), destination=EntityRule(ports=("http",))
    )
    return Policy(f"policy-{number}", app(number), None, ("Ingress",), (PolicyRule("Log"), allow))


def test_a_remote_pod_is_matched_only_against_the_sets_that_name_its_labels() -> None:
    elsewhere = Elsewhere()
    with mock.patch.object(
        Selector, "matches", autospec=True, side_effect=Selector.matches
    ) as matches:
        for number in range(25):
            elsewhere.put(f"key-{number}", endpoint(number))
        elsewhere.select({f"set-{number}": Selection(app(number)) for number in range(50)})
        for number in range(25, 50):
            elsewhere.put(f"key-{number}", endpoint(number))

    assert matches.call_count == 50
    for number in range(50):
        assert list(elsewhere.members(f"set-{number}")) == [f"0.0.0.{number + 1}"]


def new_policy_chains(before: Desired, after: Desired) -> int:
    known = set(map(id, before.tables["filter"].chains))
    chains = after.tables["filter"].chains
    return sum(chain.name.startswith("cali-pi-") and id(chain) not in known for chain in chains)


def test_only_changed_policies_are_compiled_again() -> None:
    policies = tuple(policy(number, peer=number + 1) for number in range(4))
    state = State("node", endpoints=tuple(map(endpoint, range(4))), policies=policies)
    memo = Memo()
    last = compute(state, memo)
    for change, compiled in (
        ({"policies": (policy(0, peer=9), *policies[1:])}, 1),
        ({"policies": policies[1:]}, 0),
        ({"settings": Settings(log_prefix="other")}, 3),
        ({"version": 6, "endpoints": state.endpoints[:2]}, 1),
    ):
        state = replace(state, **change)
        desired = compute(state, memo)
        assert desired == compute(state)
        assert new_policy_chains(last, desired) == compiled
        last = desired
    # The remaining policy needs one set for its peer, and one for its named port.
    selections = {wanted.selection for wanted in last.sets.values()} - {None}
    assert selections == {Selection(app(2)), Selection(parse_selector("all()"), "tcp", "http")}


def test_a_new_policy_matches_and_compares_nothing_of_the_others_but_repairs_them() -> None:
    linux = Kernel("node", clock=lambda: 0.0, rng=random.Random(1)).root
    dataplane, memo = Dataplane(linux), Memo()
    policies = tuple(policy(number, peer=number + 1) for number in range(20))

    def apply(count: int) -> None:
        state = State("node", endpoints=tuple(map(endpoint, range(20))), policies=policies[:count])
        dataplane.apply(compute(state, memo), resync=False)

    for count in (17, 18):
        apply(count)
    with (
        mock.patch.object(
            Selector, "matches", autospec=True, side_effect=Selector.matches
        ) as matches,
        mock.patch.object(Chain, "hashes", autospec=True, side_effect=Chain.hashes) as hashes,
    ):
        apply(19)
    # Its own selector, and that of its peers.
    assert {call.args[0] for call in matches.call_args_list} == {app(18), app(19)}
    compared = {call.args[0].name for call in hashes.call_args_list}
    # The chain that the previous change wrote is read back once.
    assert {name for name in compared if name.startswith("cali-pi-")} == {"cali-pi-policy-17"}

    rules = run_iptables(linux.netfilter, ["-S", "cali-pi-policy-0"]).stdout
    assert run_iptables(linux.netfilter, ["-F", "cali-pi-policy-0"]).exit_code == 0
    apply(20)
    assert run_iptables(linux.netfilter, ["-S", "cali-pi-policy-0"]).stdout == rules


def test_the_nodes_of_a_process_parse_a_policy_once() -> None:
    def read(node: str, order: int) -> Policy:
        stored = {
            "apiVersion": "projectcalico.org/v3",
            "kind": "GlobalNetworkPolicy",
            "metadata": {"name": "first"},
            "spec": {"order": order},
        }
        key = key_of_resource(stored)
        [parsed] = read_state({key: KVPair(key, stored)}, node).policies
        return parsed

    assert read("a", order=1) is read("b", order=1)
    assert read("a", order=2).order == 2
