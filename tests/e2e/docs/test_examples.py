"""Manifests of well-known examples and courses run, and serve by name."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest
import yaml

from tests.support import builders
from tests.support.harness import Podwire

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

pytestmark = pytest.mark.e2e

MANIFESTS: Final = Path(__file__).with_name("examples")
# What another pod gets of each: a command, and what its output has.  $HERE is the namespace.
CHECKS: Final = {
    "website-guestbook": (
        'curl -s "http://frontend.$HERE/guestbook.php?cmd=set&key=messages&value=,hello"; '
        'sleep 0.2; curl -s "http://frontend.$HERE/guestbook.php?cmd=get&key=messages"',
        '{"data": ",hello"}',
    ),
    "website-frontend-and-backend": ("curl -s http://frontend.$HERE", '{"message":"Hello"}'),
    "website-load-balancer": ("curl -s http://hello-world.$HERE:8080", "Version: 2.0.0"),
    "website-redis-configuration": (
        "printf 'CONFIG GET maxmemory\\r\\n' | nc -w 1 cache.$HERE 6379",
        "2097152",
    ),
    "website-content-of-an-init-container": ("curl -s http://web.$HERE", "written before nginx"),
    "website-configmap-in-two-containers": ("curl -s http://colour.$HERE:8080", "colour is red"),
    "website-sidecar": ("curl -s http://colour.$HERE:8081", "colour is red"),
    "website-replicaset": ("curl -s http://frontend.$HERE", "Welcome to nginx!"),
    "website-graceful-termination": ("curl -s http://web.$HERE", "Welcome to nginx!"),
    "website-named-port": ("curl -s http://proxy.$HERE", "Welcome to nginx!"),
    "website-php-apache": ("wget -q -O- http://php-apache.$HERE", "OK!"),
    "examples-guestbook-of-controllers": (
        'curl -s "http://frontend.$HERE/guestbook.php?cmd=set&key=messages&value=,old"; '
        'sleep 0.2; curl -s "http://frontend.$HERE/guestbook.php?cmd=get&key=messages"',
        '{"data": ",old"}',
    ),
    "training-blue": ("curl -s http://blue.$HERE", "This is pod training-blue/blue-"),
    "training-rainbow": (
        "curl -s http://color.rainbow-green http://color.rainbow-red",
        "background: rainbow-red",
    ),
    "training-dockercoins": ("curl -s http://webui.$HERE/json", '"hashes":"'),
    "kubelabs-fruits": ("curl -s http://apple.$HERE:5678 http://banana.$HERE:5678", "banana"),
    "kubelabs-httpd": ("curl -s http://demo.$HERE", "It works!"),
    "kubelabs-init-containers": ("curl -s http://patient.$HERE", "Welcome to nginx!"),
    "kubelabs-growing-page": ("curl -s http://clock.$HERE", " UTC "),
    "kodekloud-webapp-color": ("curl -s http://frontend.$HERE:8080", "Application Version: v1"),
    "kodekloud-pink": ("curl -s http://pink.$HERE:8080", "background: #be2edd"),
    "kuard-probes": ("curl -s http://kuard.$HERE/healthy/api", '"code":200'),
    "kuard-queue": (
        "curl -s -X PUT http://queue.$HERE:8080/memq/server/queues/work; "
        "curl -s http://queue.$HERE:8080/memq/server/stats",
        '"name":"work"',
    ),
    "kubia-named-ports": (
        "curl -s http://kubia.$HERE http://kubia-headless.$HERE:8080",
        "You've hit kubia-",
    ),
    "kubia-rollout": ("curl -s http://kubia.$HERE", "This is v1 running in pod kubia-"),
}
LIMIT_S: Final = 60.0
CLIENT: Final = builders.pod(
    "client", image="nicolaka/netshoot", command=builders.SLEEP, namespace="default"
)


def objects() -> Iterator[dict[str, Any]]:
    """Yield all manifests, each in a separate namespace unless it defines namespaces."""
    yield CLIENT
    for path in sorted(MANIFESTS.glob("*.yaml")):
        yield {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": path.stem}}
        for found in yaml.safe_load_all(path.read_text()):
            if found["kind"] != "Namespace":
                found["metadata"].setdefault("namespace", path.stem)
            yield found


def not_ready(podwire: Podwire) -> dict[str, str]:
    """Return the pods that are not Ready, with their status."""
    return {
        f"{pod['metadata']['namespace']}/{pod['metadata']['name']}": str(pod["status"])
        for pod in podwire.get("pods", "-A")["items"]
        if not any(
            (each["type"], each["status"]) == ("Ready", "True")
            for each in pod["status"].get("conditions", ())
        )
    }


def not_serving(podwire: Podwire, names: Iterable[str]) -> dict[str, str]:
    """Query all examples in one script, and return the unexpected responses."""
    script = "".join(f"HERE={each}; echo '=== {each}'; {CHECKS[each][0]}; echo\n" for each in names)
    said = podwire.kubectl("exec", "client", "--", "sh", "-c", script, check=False).out
    answers = re.split(r"(?m)^=== (.*)\n", said)[1:]
    return {
        name: answer
        for name, answer in zip(answers[::2], answers[1::2], strict=True)
        if CHECKS[name][1] not in answer
    }


def until_empty(find: Callable[[dict[str, str]], dict[str, str]], first: dict[str, str]) -> None:
    """Wait until nothing is found any more; fail with what was found last."""
    found = first
    deadline = time.monotonic() + LIMIT_S
    while found := find(found):
        if time.monotonic() > deadline:
            pytest.fail("\n".join(f"{name}: {text}" for name, text in found.items()))
        time.sleep(0.2)


def test_examples_run_and_serve(home: Path) -> None:
    assert CHECKS.keys() == {path.stem for path in MANIFESTS.glob("*.yaml")}
    podwire = Podwire(home, "examples")
    podwire.dns = True
    podwire.podwire("up", "--nodes", "3", "--detach")
    podwire.env["KUBECONFIG"] = str(home / "examples" / "kubeconfig")
    try:
        podwire.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects()))
        until_empty(lambda _: not_ready(podwire), {})
        until_empty(lambda missing: not_serving(podwire, missing), dict.fromkeys(CHECKS, ""))
        # External names get REFUSED immediately; mistyped Services get NXDOMAIN.
        for name, answer in (("example.com", "REFUSED"), ("frontend.nowhere-else", "NXDOMAIN")):
            said = podwire.kubectl("exec", "client", "--", "dig", name).out
            assert f"status: {answer}" in said
            assert int(said.partition("Query time: ")[2].split()[0]) < 1000
    finally:
        podwire.podwire("down")
