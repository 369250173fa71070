"""What the built-in kubectl does in the page, where a visitor has no other."""

import pytest

from podwire.emulator.net.sim.world import simulate
from tests.sim.apps.browser.test_commands import cluster

pytestmark = pytest.mark.slow
MANIFEST = "{apiVersion: v1, kind: Namespace, metadata: {name: pasted}}"


def test_advice_for_a_url_and_the_history_of_a_deployment() -> None:
    async def scenario(_: object) -> None:
        async with cluster() as (_, shell):
            advice = (await shell("kubectl apply -f https://manifests.example/app.yaml")).stderr
            assert "on the host" not in advice
            first, last = map(str.strip, advice.splitlines()[-2:])
            pasted = await shell(f"{first}\n{MANIFEST}\n{last}\n")
            assert pasted.stdout == "namespace/pasted created\n"

            history = await shell(
                "kubectl create deployment shop --image=nginx:1.27; "
                "kubectl rollout status deploy/shop; "
                "kubectl set image deploy/shop nginx=nginx:1.28; "
                "kubectl rollout status deploy/shop; "
                "kubectl rollout history deploy/shop --revision=1"
            )
            assert "deployment.apps/shop with revision #1\nPod Template:" in history.stdout
            assert "nginx:1.27\n" in history.stdout

    simulate(scenario)


def test_a_timeout_without_a_unit_is_rejected_before_any_change() -> None:
    async def scenario(_: object) -> None:
        async with cluster() as (_, shell):
            await shell("kubectl create deployment shop --image=nginx:1.27")
            for command in ("rollout status deploy/shop", "drain -l kubernetes.io/os=linux"):
                done = await shell(f"kubectl {command} --timeout=60")
                assert 'invalid argument "60" for "--timeout" flag' in done.stderr
                assert not done.stdout

    simulate(scenario)
