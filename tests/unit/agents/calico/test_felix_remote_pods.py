"""Pods of other nodes reach the IP sets one by one, and cost the same among few and many."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.calico.felix.core.apply import Dataplane
from podwire.agents.calico.felix.core.compute import compute
from podwire.agents.calico.felix.core.state_reader import StateReader, read_state
from podwire.agents.calico.kubecontrollers.core.conversion import namespace_profile
from podwire.agents.calico.resources.kinds import new_resource, resource_key
from podwire.agents.calico.store.datastore import KVPair
from tests.support.effort import examples
from tests.support.networks.calico_far_pods import POLICIES, pod, sets_of
from tests.support.networks.calico_policy_world import PolicyNode
from tests.support.operations import executed_lines

Object = dict[str, Any]


class Node:
    """felix's parts as its daemon joins them."""

    def __init__(self) -> None:
        self.world = PolicyNode()
        self.items = self.world.items([])
        self.reader = StateReader("kube-0", self.world.plane.elsewhere)
        self.sync(list(self.items))

    def change(self, resource: Object, *, is_there: bool = True) -> str:
        meta = resource["metadata"]
        key = resource_key(resource["kind"], meta["name"], meta.get("namespace", ""))
        self.items.pop(key, None)
        if is_there:
            self.items[key] = KVPair(key, resource, 1)
        return key

    def sync(self, keys: list[str]) -> None:
        if self.reader.note(self.items, keys):
            self.world.plane.apply(compute(self.reader.read(self.items)), resync=False)
        else:
            self.world.plane.apply_elsewhere()


def anything(rng: random.Random) -> Object:
    """Few names and addresses, so that they meet."""
    address, app = f"192.168.9.{rng.randrange(4)}", rng.choice(("web", "db"))
    nets = {"nets": [rng.choice((f"{address}/32", "192.168.9.0/24"))]}
    space = {"metadata": {"name": "shop", "labels": {"team": rng.choice("ab")}}}
    pods = [
        pod(f"p{rng.randrange(3)}", address, app, node, rng.choice((80, 81)))
        for node in ("far", "far", "farther", "kube-0")
    ]
    others = new_resource("GlobalNetworkSet", "nets", nets, labels={"app": app})
    return rng.choice([*pods, others, others, namespace_profile(space), rng.choice(POLICIES)])


@pytest.mark.parametrize("seed", range(examples(4)))
def test_sets_are_those_of_a_felix_that_reads_everything(seed: int) -> None:
    rng, node, whole = random.Random(seed), Node(), PolicyNode()
    node.sync([node.change(each) for each in POLICIES])
    seen: set[str] = set()
    for _ in range(80):
        changes = range(rng.randint(1, 3))
        node.sync([node.change(anything(rng), is_there=rng.random() < 0.75) for _ in changes])
        state = read_state(node.items, "kube-0")
        assert state.rejected == ()
        Dataplane(whole.root).apply(compute(state))
        assert sets_of(node.world) == sets_of(whole)
        seen = seen.union(*sets_of(whole).values())
    assert "192.168.9.1" in seen
    assert any(member.endswith(",tcp:81") for member in seen)


@pytest.mark.parametrize("where", ["far", "kube-0"])
def test_a_new_pod_costs_the_same_among_ten_times_as_many(where: str) -> None:
    def cost(count: int) -> int:
        node = Node()
        pods = [pod(f"p{n}", f"192.168.{10 + n // 100}.{n % 100}", "web") for n in range(count)]
        node.sync([node.change(each) for each in (*pods, *POLICIES)])
        key = node.change(pod("new", "192.168.9.1", "web", where))
        lines = executed_lines(lambda: node.sync([key]))
        assert sum("192.168.9.1" in members for members in sets_of(node.world).values()) == 2
        return lines

    cost(30)  # fills the process's caches
    assert cost(300) < 1.05 * cost(30)
