"""Container startup and shutdown: hooks, their grace period, and the order of sidecars."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubelet.core.termination import Ending, Steps, next_steps, stop_order
from tests.support.cluster.kubelet_world import NGINX, KubeletHarness, node

if TYPE_CHECKING:
    from pathlib import Path

SLEEPER = {"name": "c", "image": "busybox", "command": ["sleep", "999"]}


def play(endings: dict[str, Ending], grace_s: float, ends: dict[str, float]) -> dict[str, float]:
    """Stop containers from second 0 on; return when each gets SIGTERM, and ``name!`` SIGKILL.

    ``ends`` gives the times at which hooks (``name.hook``) finish, and how long each program takes
    to exit.
    """
    told: dict[str, float] = {}
    now = 0.0
    due: dict[str, float] = {key: at for key, at in ends.items() if key.endswith(".hook")}
    for _ in range(50):
        for key in [key for key, at in due.items() if at <= now]:
            del due[key]
            if key.endswith(".hook"):
                endings[key.removesuffix(".hook")].hook_ended_at = now
            else:
                endings.pop(key, None)
        if not endings:
            return told
        steps = next_steps(endings, grace_s, now)
        for name in steps.terminate:
            told[name] = now
            if name in ends:
                due[name] = now + ends[name]
        for name in steps.kill:
            told[f"{name}!"] = now
            del endings[name]
        if not endings:
            return told
        now = min([*due.values(), *([] if steps.wake_at is None else [steps.wake_at])])
    raise AssertionError("they never end")


@pytest.mark.parametrize(
    ("hook_s", "expected"),
    [
        (None, {"c": 0, "c!": 30}),
        (5, {"c": 5, "c!": 30}),
        (5.9, {"c": 5.9, "c!": 30.9}),  # whole seconds are counted
        (29.5, {"c": 29.5, "c!": 31.5}),  # 2 s are left in any case
        (99, {"c": 30, "c!": 32}),  # the signal does not wait for a hook beyond the grace
    ],
)
def test_a_hook_counts_against_the_grace_period(
    hook_s: float | None, expected: dict[str, float]
) -> None:
    ending = Ending(0.0, has_hook=hook_s is not None)
    hooks = {} if hook_s is None else {"c.hook": hook_s}
    assert play({"c": ending}, 30, hooks) == pytest.approx(expected)


def test_sidecars_stop_last_in_reverse_order() -> None:
    side = {"image": "x", "restartPolicy": "Always"}
    pod = PodSpec.parse(
        {
            "metadata": {"uid": "u", "namespace": "n", "name": "p"},
            "spec": {
                "initContainers": [{"name": "s1", **side}, {"name": "s2", **side}],
                "containers": [{"name": "c", "image": "x"}],
            },
        }
    )
    order = stop_order(pod)
    endings = {name: Ending(0.0, waits_for=order.get(name, ())) for name in ("c", "s1", "s2")}
    assert play(endings, 30, {"c": 3, "s1": 1, "s2": 2}) == {"c": 0, "s2": 3, "s1": 5}
    endings = {name: Ending(0.0, waits_for=order.get(name, ())) for name in ("c", "s1", "s2")}
    # A program that does not exit uses up the grace period of all later ones.
    late = {"c": 0, "c!": 10, "s1": 10, "s2": 10, "s1!": 12, "s2!": 12}
    assert play(endings, 10, {}) == late


def test_without_grace_all_are_killed() -> None:
    assert next_steps({"c": Ending(0.0, has_hook=True)}, 0, 0.0) == Steps(kill=("c",))


def log_of(root: Path, pod: str) -> str:
    (log,) = root.glob(f"var/log/pods/default_{pod}_*/web/0.log")
    return log.read_text()


def waiting(world: KubeletHarness) -> dict[str, Any]:
    found: dict[str, Any] = world.container("a").get("state", {}).get("waiting") or {}
    return found


@pytest.mark.slow
async def test_hooks_run_at_start_and_before_the_signal(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        world.create("other", NGINX)
        other = await world.running("other")
        shared = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
        script = "trap 'exit 0' TERM; while :; do sleep 0.1; done"
        hooks = {
            "postStart": {"exec": {"command": ["sh", "-c", "sleep 0.2; echo 1 >/v/started"]}},
            "preStop": {"httpGet": {"host": other, "port": 80, "path": "/bye"}},
        }
        main = {"name": "c", "image": "busybox", "command": ["sh", "-c", script], **shared}
        after = NGINX | {"command": ["sh", "-c", "cat /v/started; exec nginx -g 'daemon off;'"]}
        world.create("a", main | {"lifecycle": hooks}, after | shared, volumes=[{"name": "v"}])
        await world.running("a")
        # The second container has waited for the first one's hook.
        assert " 1\n" in log_of(tmp_path, "a")
        world.delete("a", 30)
        await world.api.until(lambda: not world.pod("a"))
        assert "GET /bye" in log_of(tmp_path, "other")
        assert not {"FailedPostStartHook", "FailedPreStopHook"} & {*world.reasons("a")}


@pytest.mark.slow
async def test_failed_hooks_are_reported(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        fails = {"exec": {"command": ["sh", "-c", "echo no; exit 3"]}}
        world.create(
            "a", SLEEPER | {"lifecycle": {"postStart": fails}}, terminationGracePeriodSeconds=0
        )
        await world.api.until(lambda: waiting(world).get("reason") == "CrashLoopBackOff")
        said = {
            ("FailedPostStartHook", "PostStartHook failed"),
            ("Killing", "FailedPostStartHook"),
        }
        # Events come some time after the status.
        await world.api.until(
            lambda: said <= {(each["reason"], each["message"]) for each in world.api.events}
        )
        assert "running" not in world.api.states
        world.delete("a", 0)
        world.create("b", SLEEPER | {"lifecycle": {"preStop": fails}})
        await world.running("b")
        world.delete("b", 1)
        await world.api.until(lambda: not world.pod("b"))
        await world.api.until(lambda: "FailedPreStopHook" in world.reasons("b"))


async def test_a_pod_can_be_deleted_while_its_hook_runs(tmp_path: Path) -> None:
    async with node(tmp_path) as world:
        world.create("a", SLEEPER | {"lifecycle": {"postStart": {"sleep": {"seconds": 999}}}})
        await world.api.until(lambda: "Started" in world.reasons("a"))
        await world.api.until(lambda: waiting(world).get("reason") == "ContainerCreating")
        world.delete("a", 0)
        await world.api.until(lambda: not world.pod("a"))
