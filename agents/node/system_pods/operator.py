"""Runs the containers of Calico's operator."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from podwire.agents.calico.operator.program import FLAGS, PRE_DELETE, run_operator
from podwire.agents.node.system_pods.container import pulled_image
from podwire.agents.pod_network.installations import of_image
from podwire.emulator.base.go.flags import has_switch
from podwire.emulator.userland.workloads.entry_point import checked

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import ContainerSpec
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.userland.workloads.image import PulledImage


def operator_image(config: NodeConfig, spec: ContainerSpec) -> PulledImage | None:
    """Return the operator; None if it has nothing to operate, and so is a placeholder.

    The hook that uninstalls its chart must finish in every cluster.
    """
    network = config.pod_network
    has_calico = network.name == of_image(spec.image) and config.system_pods
    if not (has_calico or has_switch([*spec.command, *spec.args], PRE_DELETE)):
        return None
    program = functools.partial(run_operator, network=network)
    return pulled_image(spec, checked(program, FLAGS), {}, "10001")
