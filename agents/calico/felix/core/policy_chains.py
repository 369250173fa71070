"""Which policies apply to a node's devices, and their chains; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.calico.felix.core import names
from podwire.agents.calico.felix.core.label_index import LabelIndex
from podwire.agents.calico.felix.core.policy_rules import RequiredSets, render_rules
from podwire.agents.calico.felix.core.rules import Chain
from podwire.emulator.net.steps import ChainNote

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.model import Policy, State
    from podwire.emulator.base.memo import Memo


class NotedChains(NamedTuple):
    """Chains of the filter table, and their notes for traces, by ``filter CHAIN``."""

    chains: list[Chain]
    notes: dict[str, ChainNote]

    def add(self, chain: Chain, note: ChainNote) -> None:
        """Add a chain; a rule that needs a separate note gets one, by ``filter CHAIN NUMBER``."""
        self.chains.append(chain)
        self.notes[f"filter {chain.name}"] = note
        for number, rule in enumerate(chain.rules, 1):
            if rule.policies is not None:
                self.notes[f"filter {chain.name} {number}"] = ChainNote(
                    note.text, "", rule.policies
                )

    def extend(self, more: NotedChains) -> None:
        """Add other chains after these."""
        self.chains.extend(more.chains)
        self.notes.update(more.notes)


def applied_policies(state: State, memo: Memo) -> tuple[list[Policy], dict[str, list[Policy]]]:
    """Return the policies that apply to any local device, and those of each, in their order."""
    endpoints = state.local_endpoints()
    index = memo.call("local", LabelIndex, endpoints)
    used = []
    by_device: dict[str, list[Policy]] = {each.interface: [] for each in endpoints}
    for policy in state.policies if endpoints else ():
        selected = memo.call(policy.name, LabelIndex.matching, index, policy.selector)
        if selected and policy.types:
            used.append(policy)
        for endpoint in selected:
            by_device[endpoint.interface].append(policy)
    return used, by_device


def policy_chains(
    policy: Policy, log_prefix: str, version: int
) -> tuple[NotedChains, RequiredSets]:
    """Return both chains of a policy, and the IP sets that they use."""
    both, sets = NotedChains([], {}), RequiredSets(version)
    for prefix, word, rules in (
        (names.POLICY_IN, "ingress", policy.ingress),
        (names.POLICY_OUT, "egress", policy.egress),
    ):
        chain = Chain(names.limited(prefix, policy.name), render_rules(rules, sets, log_prefix))
        both.add(chain, ChainNote(f"policy {policy.name}, {word}", policy.name))
    return both, sets
