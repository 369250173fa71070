"""When containers get their signals, and which message they leave."""

from __future__ import annotations

from podwire.agents.kubelet.core.messages import termination_message
from podwire.agents.kubelet.core.termination import Ending, Steps, next_steps, stop_order
from tests.support.cluster.kubelet_values import container, pod_spec, sidecar


def test_sigterm_is_sent_once_and_sigkill_after_the_grace_period() -> None:
    endings = {"app": Ending(began=100)}
    assert next_steps(endings, 30, now=103) == Steps(terminate=("app",), wake_at=133)
    assert next_steps(endings, 30, now=132) == Steps(wake_at=133)
    assert next_steps(endings, 30, now=133) == Steps(kill=("app",))


def test_any_grace_period_leaves_two_seconds_after_sigterm() -> None:
    assert next_steps({"app": Ending(100)}, 1, now=100) == Steps(("app",), wake_at=102)
    assert next_steps({"app": Ending(100)}, 0, now=100) == Steps(kill=("app",))


def test_a_hook_delays_only_its_own_container_and_at_most_for_the_grace_period() -> None:
    endings = {"hooked": Ending(100, has_hook=True), "plain": Ending(105)}
    assert next_steps(endings, 30, now=105) == Steps(("plain",), wake_at=130)
    assert next_steps(endings, 30, now=130) == Steps(("hooked",), wake_at=132)


def test_the_hook_and_the_wait_for_others_both_shorten_a_sidecars_grace_period() -> None:
    side = Ending(100, has_hook=True, waits_for=("app",), hook_ended_at=104)
    endings = {"side": side, "app": Ending(110, signaled_at=110)}
    assert next_steps(endings, 30, now=110) == Steps(wake_at=130)
    del endings["app"]
    assert next_steps(endings, 30, now=112) == Steps(("side",), wake_at=130)


def test_a_sidecar_does_not_wait_for_others_beyond_the_grace_period() -> None:
    endings = {"side": Ending(100, waits_for=("app",)), "app": Ending(110, signaled_at=110)}
    assert next_steps(endings, 30, now=129) == Steps(wake_at=130)
    assert next_steps(endings, 30, now=130) == Steps(("side",), wake_at=132)


def test_a_sidecar_waits_for_the_main_containers_and_for_later_sidecars() -> None:
    pod = pod_spec(initContainers=[sidecar("first"), container("init"), sidecar("second")])
    assert stop_order(pod) == {"second": ("app",), "first": ("app", "second")}


def test_the_log_is_the_message_only_if_the_file_is_empty() -> None:
    assert termination_message(b"file", b"log", containers=1) == "file"
    assert termination_message(b"", b"one\ntwo\n", containers=1) == "one\ntwo\n"


def test_carriage_returns_do_not_count_as_lines_of_the_message() -> None:
    progress = "start\n" + "working\r" * 100 + "failed\n"
    assert termination_message(b"", progress.encode(), containers=1) == progress


def test_the_containers_of_a_pod_share_12_kib_of_messages() -> None:
    for containers, length in ((1, 4096), (3, 4096), (4, 3072)):
        assert len(termination_message(b"x" * 5000, b"", containers)) == length
