"""The DaemonSet weave-net."""

from __future__ import annotations

from podwire.agents.node_base.core.system_pod import SystemContainer, SystemPod
from podwire.agents.weave.node.http_api import PORT
from podwire.agents.weave.settings import WEAVE, WEAVE_NPC
from podwire.emulator.base.setting_tables import Fixed, each_of


def system_pod(*, is_encrypted: bool = False) -> SystemPod:
    """Describe the pod: the router, and the policy controller."""
    variables = {
        **each_of("HOSTNAME INIT_CONTAINER"),
        "*": Fixed("the settings of the cluster file apply"),
    }
    if not is_encrypted:
        problem = "only network.password in the cluster file enables encryption"
        variables["WEAVE_PASSWORD"] = Fixed(problem, restricts=True)
    probe = {"httpGet": {"host": "127.0.0.1", "path": "/status", "port": PORT}}
    router = SystemContainer(
        WEAVE,
        "docker.io/weaveworks/weave-kube:2.8.1",
        ("/home/weave/launch.sh",),
        (WEAVE,),
        {"readinessProbe": probe, "workingDir": "/home/weave"},
        fixed_variables=variables,
    )
    npc = SystemContainer(
        WEAVE_NPC,
        "docker.io/weaveworks/weave-npc:2.8.1",
        ("/usr/bin/launch.sh",),
        (WEAVE_NPC,),
        fixed_variables=variables,
    )
    return SystemPod(
        "weave-net", {"name": "weave-net"}, "weave-net", (router, npc), skipped=("weave-init",)
    )
