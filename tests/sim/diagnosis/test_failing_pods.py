"""``trace`` and ``diagnose`` follow the failed calls of pods that do not serve."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.report.builder import sections
from tests.generated.diagnosis.shapes import policy
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=2, network="weave")]
SERVE = "exec nginx -g 'daemon off;'"
STACK_TRACE = r"Error: gave up on localhost:5432\n    at main {\n}\n"
HEDGE = "may or may not be the reason"


def app(name: str, script: str = SERVE, *, init: str = "", **fields: Any) -> list[dict[str, Any]]:
    obj = pod(name, "node-1", app=name)
    obj["spec"]["containers"][0] |= {"image": "nginx", "command": ["sh", "-c", script], **fields}
    if init:
        first = {"name": "first", "image": "busybox", "command": ["sh", "-c", init]}
        obj["spec"]["initContainers"] = [first]
    return [obj, service(name)]


def until(command: str) -> str:
    return f"until {command}; do echo waiting; sleep 8; done"


async def test_each_kind_of_failure_leads_to_its_cause(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    probe = {"exec": {"command": ["curl", "-sS", "http://wbe/"]}}
    sealed = policy("sealed", "sealed", policyTypes=["Egress"])
    # By the name of an application: its objects, and the beginning of its cause.
    cases = {
        "port": (app("port", init=until("nc -z -w 1 web 88")), "Service web has no"),
        "lookup": (app("lookup", init=until("nslookup db")), "There is no Service db "),
        "chain": (app("chain", "curl -sS -m 2 http://lookup/"), "There is no Service db "),
        "unready": (app("unready", readinessProbe=probe), "There is no Service wbe "),
        "local": (
            app("local", f"curl -s localhost:5432; sleep 6; printf '{STACK_TRACE}'; exit 1"),
            "Nothing listens on TCP port 5432",
        ),
        "address": (app("address", init="wget -O- 10.96.7.7"), "No pod, Service or machine"),
        "sealed": (
            [sealed, *app("sealed", init=until("timeout 2 nc -z web 80"))],
            "NetworkPolicy sealed",
        ),
        "hen": (app("hen", init=until("nc -z egg 80")), "The pods egg"),
        "egg": (app("egg", init=until("nc -z hen 80")), "The pods egg"),
    }
    await cluster.apply([obj for objects, _ in cases.values() for obj in objects])
    await asyncio.sleep(45)
    findings = await cluster.diagnose()
    for name, (_, beginning) in cases.items():
        (finding,) = (each for each in findings if each.cause.startswith(beginning))
        assert f"pod {name} " in " ".join((finding.cause, *finding.effects)).lower()
    assert len(findings) == len({beginning for _, beginning in cases.values()})
    (opening,) = (each.remedy for each in findings if each.subject.kind == "NetworkPolicy")
    assert '"port":53' in opening
    assert '"port":80' in opening
    replaced = {each.subject.name: each.replaced_kinds for each in findings}
    assert replaced["wbe"] == ("pod-probe",)
    assert replaced["db"] == ("flapping", "pod-crash", "pod-starting")
    trace = await cluster.trace("client", "svc/chain:80")
    assert trace.kind in {each.kind for each in findings if each.subject.name == "db"}
    assert trace.replaced_kinds == ("pod-crash", "pod-starting")
    cause = trace.cause
    assert cause.startswith("There is no Service db in namespace default; pod lookup is waiting")
    assert "because its connection to lookup:80 fails" in cause


async def test_incidental_calls_and_long_work_are_not_blamed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    report = "curl -sS http://metrics/"
    peers = service("peers")
    peers["spec"] |= {"clusterIP": "None", "selector": {"app": "slow"}}
    wrong_probe = {"httpGet": {"path": "/missing", "port": 80}}
    await cluster.apply(
        [
            *app("crash", rf"""{report}; printf 'bad "MODE"\033[2J%0999d\n' 0; exit 1"""),
            *app("probe", f"({until(report)}) & {SERVE}", readinessProbe=wrong_probe),
            *app("slow", init="nslookup peers; echo migrating; until false; do sleep 9; done"),
            peers,
            *app("ready", f"({until('nc -z -w 1 web 88')}) & {SERVE}"),
            *app("busy", init="for step in $(seq 20); do printf .; sleep 30; done"),
            *app("patient", init=until("nc -z -w 1 busy 80")),
        ]
    )
    await asyncio.sleep(40)
    assert {each.subject.name for each in await cluster.diagnose()} == {"crash", "probe"}
    await asyncio.sleep(90)
    findings = await cluster.diagnose(notes=True)
    note, call = (each for each in findings if each.is_note)
    assert call.cause.startswith("The connection to web:88 keeps failing in pod ready: Service web")
    assert (note.kind, note.subject.name) == ("pod-starting", "busy")
    assert note.effects[0].startswith("Pod patient is waiting")
    found = {each.kind: each for each in findings if not each.is_note}
    assert set(found) == {"pod-crash", "pod-probe", "pod-stuck"}
    assert all(HEDGE in each.cause for each in found.values())
    assert r'last log line is "bad \"MODE\"\x1b[2J000' in found["pod-crash"].cause
    assert "0" * 300 not in found["pod-crash"].cause
    assert 'last log line is "migrating"' in found["pod-stuck"].cause
    assert "publishNotReadyAddresses" in found["pod-stuck"].remedy
    assert f"Note: {call.cause}" in (await sections(cluster))["causes"]


async def test_only_the_edit_that_wrote_the_name_is_undone(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(
        cluster,
        "node-0",
        """kubectl create deployment shop --image=nginx -- sh -c 'curl -sS $URL && sleep 999'
        kubectl patch deployment shop \
            -p '{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}'
        for each in URL=web URL=webb THEME=dark; do kubectl set env deployment/shop $each; done""",
    )
    await asyncio.sleep(60)
    (finding,) = await cluster.diagnose()
    assert 'changed from "web" to "webb"' in finding.cause
    await sh(cluster, "node-0", finding.remedy.partition(": ")[2])
    await asyncio.sleep(10)
    assert await cluster.diagnose() == []
    assert await sh(cluster, "deployment/shop", "echo $THEME") == "dark\n"
