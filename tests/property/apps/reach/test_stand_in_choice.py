"""Whenever an edit of NetworkPolicies changes anything for any pods, the stand-ins show it.

Absent pods are assumed to give a port name one of the numbers that the input's pods give it.
"""

from __future__ import annotations

import pytest

from podwire.apps.reach.absent.choice import choose
from podwire.apps.reach.absent.rows import matters
from tests.support.reach.policy_edits import (
    NAME,
    OUTSIDE,
    Edit,
    ModelPod,
    changed_pairs,
    every_pod,
    inputs_of,
    random_edit,
)


def _numbers(edit: Edit) -> set[int | None]:
    return {pod.web for pod in edit.pods}


@pytest.mark.thorough("many")
@pytest.mark.parametrize("seeds", [range(100), range(100, 1000)], ids=["few", "many"])
def test_a_difference_for_any_pods_is_one_for_the_chosen_pods(seeds: range) -> None:
    universes = {web: every_pod(web) for web in (80, 81)}
    missed, differing, needing_stand_ins, sizes = [], 0, 0, []
    for seed in seeds:
        edit = random_edit(seed)
        possible = [universe for web, universe in universes.items() if web in _numbers(edit)]
        if not all(any(changed_pairs(edit, [*edit.pods, *universe])) for universe in possible):
            continue
        choice = choose(
            inputs_of([*edit.common, *edit.after]), inputs_of([*edit.common, *edit.before])
        )
        pods = list(edit.pods)
        names = [f"{pod.namespace[NAME]}/deployment/{pod.labels['app']}" for pod in pods]
        for stand_in in choice.stand_ins:
            pod = stand_in.pod
            namespace = pod.namespace_labels | {NAME: pod.namespace}
            web = pod.named_ports.get(("tcp", "web"))
            pods.append(ModelPod(namespace, pod.own_labels, web, stand_in.role == "peer"))
            names.append(stand_in.name)
        names += OUTSIDE

        shown = (matters(names[a], names[b], choice) for a, b in changed_pairs(edit, pods))
        if not any(shown) or not choice.is_complete:
            missed.append(seed)
        differing += 1
        needing_stand_ins += not any(changed_pairs(edit, edit.pods))
        sizes.append(len(choice.stand_ins))

    assert missed == []
    assert needing_stand_ins > differing / 3 > len(seeds) / 10
    assert sum(sizes) / len(sizes) < 10
