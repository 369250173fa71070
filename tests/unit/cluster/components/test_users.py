"""The users as which a cluster's programs authenticate."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens
from podwire.cluster.components.control_plane_process import controlplane_config
from podwire.cluster.components.nodes import node_config, nodes_of
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state.credentials import NODE, Credentials
from podwire.cluster.state.pki import make_tokens

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize("rbac", [True, False])
def test_node_components_are_separate_users(tmp_path: Path, rbac: bool) -> None:
    names = ("kubernetes-admin", "system:kube-controller-manager", "system:kube-scheduler", NODE,
             "kube-apiserver-kubelet-client")  # fmt: skip
    users = make_tokens(tmp_path / "tokens.csv", [(name, ()) for name in names])
    (tmp_path / "ca.crt").write_text("")
    credentials = Credentials(tmp_path, users)
    shared = credentials.token(NODE)
    plan = make_plan(load_spec("{network: calico, nodes: 1}", rbac=rbac), tmp_path, 40)
    config = node_config(plan, plan.nodes[0], credentials, nodes_of(plan))
    server = controlplane_config(plan, credentials).apiserver
    tokens = ComponentTokens(server.component_key)
    kubeconfigs = [config.kubeconfig, *map(config.kubeconfig_of, ("kube-proxy", "network"))]
    found = [tokens.user(each.token.encode()) for each in kubeconfigs]
    assert [user and user.name for user in found] == [
        "system:node:node-0", "system:kube-proxy", "system:serviceaccount:kube-system:calico-node",
    ]  # fmt: skip
    assert [*server.accounts] == ["calico-node", "metallb-speaker"]
    # A hub has this token.
    assert server.tokens[shared].groups == ("system:masters",)
