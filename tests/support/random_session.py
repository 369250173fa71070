"""Plays a generated session with the map open, and prints its input log.

python -X podwire-as-in-browser -m tests.support.random_session NETWORK SEED COMMANDS
"""

import itertools
import json
import random
import sys
import time

# The output of each depends on random numbers, on the order of events, on times or on the host.
COMMANDS = (
    "kubectl scale deployment web --replicas=$((RANDOM % 4 + 1)); kubectl get pods -o wide",
    "kubectl rollout restart deployment web; sleep 0.3; kubectl get pods -o wide",
    "kubectl exec deployment/web -- curl -sS -m 1 -w '%{time_total} %{remote_ip}' -o /dev/null web",
    "ip -s link; ip neigh; conntrack -L; iptables-save -c; ss -tan",
    "head -c 8 /dev/urandom | base64; touch /tmp/$RANDOM; stat -c %y /tmp/* /etc; uptime; free",
    "timeout 0.5 tcpdump -ni any -c 5; ping -c 1 node-1",
    "podwire exec node-1 -- iptables -I INPUT -p udp -j DROP; sleep 4; podwire diagnose",
    "podwire crash node-2; sleep 3; podwire heal",
    "podwire trace node-0 web.default:80; podwire changes",
    "kubectl get events | tail -5; kubectl get pods -o json | jq -c '.items[].metadata'",
    "kubectl run -it --rm once --image=busybox --restart=Never -- nslookup web",
    "timeout 1 kubectl exec deployment/web -- sh -c 'while :; do curl -sI web; done' | wc -l",
)
VIEWS = ("/podwire/map", "/podwire/map?protocol=")


def record(network: str, seed: int, commands: int) -> dict[str, object]:
    """Type commands, open and close views of the map, and use its probes; return the log."""
    from tests.support.browser_session import PROMPT, Page

    page, rng = Page(), random.Random(f"{network}/{seed}")
    page.start(network=network, seed=seed)
    page.run("kubectl create deployment web --image=nginx --port=80; kubectl expose deploy web")
    streams = [page.open(view) for view in VIEWS]
    for command in rng.sample(COMMANDS * 3, commands):
        # On one line, because a command with -i would read the next one.
        page.type(f"{command}; echo status=$?\r", rf"status=\d+\n{PROMPT.pattern}")
        page.wait(rng.uniform(0, 3))
        if rng.random() < 0.3:
            page.send("cancel", id=streams.pop(0))
            streams.append(page.open(rng.choice(VIEWS)))
        if rng.random() < 0.2:
            page.fetch("/podwire/probes", {"source": "node-0", "target": "node-1:22"})
    page.run("; ".join(COMMANDS[:5]))
    page.close()
    return page.log


if __name__ == "__main__":
    if sys.platform != "emscripten":
        from podwire.apps.browser.boot import behave_as_in_browser

        # A learner is slow, but a replay is not.
        time.monotonic = itertools.count(step=100.0).__next__
        behave_as_in_browser()
    print(json.dumps(record(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))))
