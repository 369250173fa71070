"""The memory cost of a pod of each image, and the time until a new Service resolves.

``python -m tests.bench.programs.bench_images``

Each image has a dedicated node.  The first pods there copy pages that the node shared with others
until then; a pod's cost is what later pods add to the node's private memory.
"""

from __future__ import annotations

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Callable

FIRST, MORE = 12, 20
SERVICES = 10
IMAGES: Final[dict[str, list[str]]] = {
    "registry.k8s.io/pause": [],
    "nginx": [],
    "httpd": [],
    "redis": [],
    "python": ["python", "-m", "http.server"],
    "registry.k8s.io/e2e-test-images/agnhost": ["/agnhost", "netexec"],
    "gcr.io/kuar-demo/kuard-amd64": [],
}
# The cluster's own Deployment, with its probes and volumes, in a copy that no Service selects.
DNS = "coredns"


def private_kib(pid: int) -> int:
    """The memory that only this process has, when it no longer changes."""

    def read() -> int:
        found = re.search(r"Private_Dirty:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())
        assert found is not None
        return int(found[1])

    last = read()
    for _ in range(40):
        time.sleep(0.5)
        now = read()
        if abs(now - last) < 8:
            return now
        last = now
    return last


def deployment(name: str, node: str, template: dict[str, Any]) -> dict[str, Any]:
    labels = {"price": name}
    template["metadata"] = {"labels": labels}
    template["spec"]["nodeName"] = node
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "kube-system"},
        "spec": {"replicas": FIRST, "selector": {"matchLabels": labels}, "template": template},
    }


def prices(podwire: Podwire) -> None:
    """Print what one more pod of each image adds to its node."""
    system = ("-n", "kube-system")
    nodes = podwire.status()["nodes"]
    for number, image in enumerate((*IMAGES, DNS)):
        name, node = f"price-{number}", nodes[number]
        container: dict[str, Any] = {"name": "c", "image": image}
        if command := IMAGES.get(image):
            container["command"] = command
        template: dict[str, Any] = {"spec": {"containers": [container]}}
        if image == DNS:
            template = podwire.get("deployment", DNS, *system)["spec"]["template"]
        obj = deployment(name, node["name"], template)
        podwire.kubectl("apply", "-f", "-", stdin=json.dumps(obj))
        wait = ("rollout", "status", f"deployment/{name}", "--timeout=50s")
        podwire.kubectl(*system, *wait)
        before = private_kib(node["pid"])
        podwire.kubectl(*system, "scale", f"deployment/{name}", f"--replicas={FIRST + MORE}")
        podwire.kubectl(*system, *wait)
        price = (private_kib(node["pid"]) - before) / MORE
        print(f"{image:42} {price:4.0f} KiB a pod", flush=True)


def names(podwire: Podwire) -> None:
    """Print how long after ``kubectl expose`` a pod that asks all the time gets an address."""
    run = podwire.kubectl
    run("run", "web", "--image=nginx")
    run("run", "tools", "--image=nicolaka/netshoot", "--", "sleep", "1d")
    run("wait", "--for=condition=Ready", "pod", "web", "tools", "--timeout=50s")
    took = []
    for number in range(SERVICES):
        name = f"web-{number}.default.svc.cluster.local"
        script = f"until dig +short +tries=1 {name} | grep -q .; do :; done; date +%s.%N"
        argv = ["kubectl", "exec", "tools", "--", "sh", "-c", script]
        asking = subprocess.Popen(argv, env=podwire.env, stdout=subprocess.PIPE, text=True)
        time.sleep(1)
        run("expose", "pod", "web", f"--name=web-{number}", "--port=80")
        began = time.time()
        took.append(float(asking.communicate()[0]) - began)
    took.sort()
    print(f"first answer after kubectl expose: {took[SERVICES // 2]:.2f} s, worst {took[-1]:.2f} s")


def main() -> None:
    parts: tuple[Callable[[Podwire], None], ...] = (names, prices)
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as home:
        podwire = Podwire(Path(home), "images")
        podwire.dns = True
        podwire.podwire("up", "--nodes", str(len(IMAGES) + 1), "--detach")
        podwire.env["KUBECONFIG"] = f"{home}/images/kubeconfig"
        try:
            status = ("-n", "kube-system", "rollout", "status", f"deployment/{DNS}", "--timeout=5s")
            wait_for("DNS", lambda: podwire.kubectl(*status, check=False).code == 0, 60)
            for part in parts:
                part(podwire)
        finally:
            podwire.podwire("down")


if __name__ == "__main__":
    main()
