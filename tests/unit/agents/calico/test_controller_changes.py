"""What kube-controllers compares after a change in the datastore."""

from __future__ import annotations

from podwire.agents.calico.kubecontrollers.core.changes import Changes
from podwire.agents.calico.kubecontrollers.core.mirroring import Source
from podwire.agents.calico.resources.kinds import resource_key


def test_a_policy_that_is_written_and_deleted_in_one_batch_is_compared() -> None:
    changes = Changes()
    changes.note_keys({}, [resource_key("NetworkPolicy", "knp.default.web", "shop")])
    assert changes.take() == ([Source("NetworkPolicy", "shop", "web")], [])
