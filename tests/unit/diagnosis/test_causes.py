"""How the results of explainers and checks are combined with obstacles and daemons' reasons."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire import Depth, Finding, Subject
from podwire.diagnosis.core import causes, reasons
from podwire.diagnosis.core.model.attempt import Lookup
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.attribution import root_of, with_session_fault
from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.reasons import Question, Reason
from tests.support.diagnosis.bare_attempts import CLIENT, SERVER_IP, attempt, exchange, header, step
from tests.support.diagnosis.evidence import (
    api_object,
    cluster,
    daemon_fault,
    impaired_link,
    misconfigured,
    node,
    node_object,
    pod,
    service,
    session,
)
from tests.support.diagnosis.obstacles import (
    member_list,
    obstacle,
    routed_cluster,
    routed_topology,
)

WEB = pod("web", node="node-1", ip=SERVER_IP)
ABOUT_WEB = Subject("Pod", "web", "default")
NOT_READY = node_object("node-1", ready=False)
DUAL = {4: ("10.244.0.0/16", "10.96.0.0/16"), 6: ("fd00::/56", "fd01::/112")}
QUESTION = Question(CLIENT.ip, SERVER_IP, 80, "tcp", ("node-0",))
CUT = node("node-0", links=[impaired_link("node-1")])
NO_KUBELET = node("node-1", daemon_faults=[daemon_fault("kubelet")])


def finding(depth: Depth = Depth.WORKLOAD, cause: str = "It fails.", **fields: Any) -> Finding:
    defaults = {"kind": "pod-crash", "remedy": "Repair it.", "subject": ABOUT_WEB}
    return Finding(depth=depth, cause=cause, **defaults | fields)


@pytest.fixture
def layers(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Replace the explainers and the checks with ones that have fixed results."""

    def replace(*explained: Finding | None, checked: Any = ()) -> None:
        explainers = [lambda attempt, evidence, result=result: result for result in explained]
        monkeypatch.setattr(causes, "EXPLAINERS", explainers)
        check = checked if callable(checked) else lambda evidence: checked
        monkeypatch.setattr(causes, "CHECKS", [check])

    return replace


def test_the_first_explainer_with_a_result_decides(layers: Any) -> None:
    layers(None, finding(cause="First."), finding(Depth.MACHINE))
    assert causes.explain(attempt(exchange()), cluster()) == finding(cause="First.")


@pytest.mark.parametrize(
    ("explained", "cause"),
    [
        (None, "A setting."),
        (finding(Depth.CONFIGURATION), "A setting."),
        (finding(Depth.DAEMON), "It fails."),
    ],
)
def test_a_daemons_reason_replaces_all_but_fundamental_causes(
    layers: Any, explained: Finding | None, cause: str
) -> None:
    layers(explained)
    evidence = cluster(reasons={QUESTION: [("node-0", Reason("mtu", "A setting.", ""))]})
    assert causes.explain(attempt(exchange()), evidence).cause == cause


@pytest.mark.parametrize("explained", [None, finding(Depth.UNKNOWN)])
def test_an_unexplained_loss_is_due_to_an_obstacle_between_the_nodes(
    layers: Any, explained: Finding | None
) -> None:
    layers(explained)
    evidence = cluster(CUT, "node-1", objects=[WEB])
    through_service = exchange(address="10.96.0.20", endpoint=SERVER_IP)
    unknown = exchange(address="8.8.8.8")
    assert causes.explain(attempt(exchange()), evidence).kind == "link-cut"
    assert (
        causes.explain(attempt(exchange(result="ok"), unknown, through_service), evidence).kind
        == "link-cut"
    )
    for other in (exchange(result="refused"), exchange(purpose="lookup")):
        assert causes.explain(attempt(other), evidence) == explained
    stopped = node("node-0", daemon_faults=[daemon_fault("felix")])
    evidence = cluster(stopped, "node-1", objects=[WEB])
    crossed = exchange(step("node-0"), step("node-1", "deliver"))
    assert causes.explain(attempt(exchange(step("node-0", "deliver"))), evidence).node == "node-0"
    assert causes.explain(attempt(crossed), evidence) == explained
    assert causes.explain(attempt(unknown), evidence) == explained


def test_any_failure_in_a_shared_subnet_is_due_to_the_sharing(layers: Any) -> None:
    layers()
    subnet = "10.244.1.0/24"
    states = [node(name, subnets=[subnet], member_list=member_list(name)) for name in "ab"]
    evidence = cluster(*states, pod_cidr=subnet)
    assert causes.explain(attempt(exchange(result="refused")), evidence).kind == "no-free-subnet"
    assert causes.explain(attempt(exchange(result="ok")), evidence) is None


def test_only_an_unworkable_setting_replaces_wrong_kernel_state(layers: Any) -> None:
    setting = misconfigured("mtu", "A setting.", "", is_local=True)
    state = node("node-0", misconfigurations=[setting])
    for depth, near, cause in (
        (Depth.KERNEL, state, "A setting."),
        (Depth.SESSION, state, "It fails."),
        (Depth.KERNEL, CUT, "It fails."),
        (Depth.KERNEL, "node-0", "It fails."),
    ):
        layers(finding(depth))
        evidence = cluster(near, "node-1", objects=[WEB])
        assert causes.explain(attempt(exchange()), evidence).cause == cause


def test_a_problem_of_a_pod_becomes_the_effect_of_its_root_cause(layers: Any) -> None:
    other = finding(subject=Subject("Pod", "other", "default"), cause="Another.")
    layers(finding(), checked=[other, finding()])
    evidence = cluster("node-0", NO_KUBELET, objects=[WEB, NOT_READY])
    root = causes.explain(attempt(exchange()), evidence)
    assert (root.kind, root.effects) == ("daemon-stopped", ("It fails.",))
    assert root.replaced_kinds == ("pod-crash",)
    assert causes.diagnose(evidence) == [root, other]


DROPPED = exchange(step("node-2", "drop"))
FAILED_LOOKUP = Lookup("web", "dns", error="NXDOMAIN")


@pytest.mark.parametrize(
    ("failed", "subject", "is_involved"),
    [
        (attempt(exchange(), target="Pod/web"), ABOUT_WEB, True),
        (attempt(target="Pod/web", lookup=FAILED_LOOKUP), ABOUT_WEB, True),
        (attempt(target="Pod/web", lookup=Lookup("web", "dns")), ABOUT_WEB, False),
        (attempt(exchange(result="ok"), target="Pod/web"), ABOUT_WEB, False),
        (attempt(exchange(tls_reason="X"), target="Pod/web"), ABOUT_WEB, False),
        (attempt(exchange(endpoint=SERVER_IP)), ABOUT_WEB, True),
        (attempt(exchange(address="10.96.0.20")), Subject("Service", "web", "default"), True),
        (attempt(DROPPED), Subject("Machine", "node-2"), True),
        (attempt(DROPPED), Subject("Node", "node-2"), True),
        (attempt(DROPPED), Subject("Network", ""), True),
        (attempt(DROPPED), Subject("Machine", "node-0"), False),
        (attempt(exchange()), Subject("Network", ""), False),
    ],
)
def test_the_last_resort_is_a_check_of_something_that_the_failure_involves(
    layers: Any, failed: Any, subject: Subject, is_involved: bool
) -> None:
    checked = finding(subject=subject)
    layers(checked=[checked])
    evidence = cluster(objects=[WEB, service("web")])
    assert causes.explain(failed, evidence) == (checked if is_involved else None)


@pytest.mark.parametrize(
    ("lookup", "ranges", "version"),
    [
        (Lookup("web", "dns", error="timeout", servers=("fd01::a", "10.96.0.10")), DUAL, 6),
        (Lookup("web", "dns", error="timeout", servers=("fd01::a",)), {}, 4),
        (Lookup("web", "dns", error="NXDOMAIN", servers=("fd01::a",)), DUAL, 4),
        (Lookup("web", "dns", error="timeout", servers=("10.96.0.10",)), DUAL, 4),
        (Lookup("web", "dns", error="timeout"), DUAL, 4),
        (None, DUAL, 4),
    ],
)
def test_an_unanswered_lookup_is_explained_in_the_ip_version_of_its_server(
    monkeypatch: pytest.MonkeyPatch, lookup: Any, ranges: Any, version: int
) -> None:
    def explain_lookup(given: Any, evidence: Any, explain: Any) -> Finding:
        cause = f"{evidence.version} {given.client.ip} {len(given.exchanges)}"
        return finding(Depth.MACHINE, cause)

    monkeypatch.setattr(causes, "explain_lookup", explain_lookup)
    client = CLIENT._replace(addresses=(CLIENT.ip, "fd00::5"))
    exchanges = exchange(purpose="lookup", result="ok"), exchange(result="ok")
    found = causes.explain(
        attempt(*exchanges, lookup=lookup, client=client), cluster(ranges=ranges)
    )
    assert found.cause == ("6 fd00::5 1" if version == 6 else f"4 {CLIENT.ip} 2")


def test_only_a_routed_cluster_asks_the_explainer_of_the_fabric(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    from podwire.diagnosis.core.explainers import fabric_losses

    monkeypatch.setattr(fabric_losses, "explain_in_fabric", lambda _, fabric: finding(Depth.LINK))
    network = routed_topology(["node-0 tor", "node-1 tor"])
    assert causes.explain(attempt(), routed_cluster(network)) == finding(Depth.LINK)
    assert causes.explain(attempt(), cluster()) is None


def test_findings_are_merged_by_cause_and_ranked_by_depth_and_effects(layers: Any) -> None:
    note, deep = finding(cause="Note.", is_note=True), finding(Depth.LINK, "Deep.")
    twins = finding(effects=("a", "b")), finding(effects=("b", "c"), remedy="Other.")
    layers(checked=[note, *twins, deep])
    merged = finding(effects=("a", "b", "c"))
    assert causes.examine(cluster()) == [deep, merged, note]
    assert causes.diagnose(cluster()) == [deep, merged]


@pytest.mark.parametrize(
    ("ipv4", "ipv6", "expected"),
    [
        ([], [finding(Depth.KERNEL)], ["IPv6: It fails."]),
        ([finding(Depth.SESSION)], [], ["IPv4: It fails."]),
        ([finding(Depth.KERNEL)], [finding(Depth.KERNEL)], ["It fails."]),
        ([finding(Depth.KERNEL)], [finding(Depth.KERNEL, remedy="ip -6")], ["It fails."]),
        ([], [finding(Depth.SERVICE)], ["It fails."]),
        ([], [finding(Depth.KERNEL, kind="mtu")], ["It fails."]),
        ([], [finding(Depth.KERNEL, "IPv6 is off.")], ["IPv6 is off."]),
        (
            [finding(Depth.LINK, "Cut.", effects=("It fails.",))],
            [finding(Depth.KERNEL)],
            ["Cut.", "It fails."],
        ),
        (
            [finding(Depth.FIREWALL, remedy="iptables")],
            [finding(Depth.FIREWALL, remedy="ip6tables")],
            ["IPv4: It fails.", "IPv6: It fails."],
        ),
    ],
)
def test_a_fault_of_only_one_ip_version_names_it(
    layers: Any, ipv4: Any, ipv6: Any, expected: list[str]
) -> None:
    layers(checked=lambda evidence: {4: ipv4, 6: ipv6}[evidence.version])
    found = causes.diagnose(cluster(ranges=DUAL).of_version(6))
    assert [each.cause for each in found] == expected


def test_with_one_ip_version_equal_firewall_causes_are_one_finding(layers: Any) -> None:
    layers(checked=[finding(Depth.FIREWALL), finding(Depth.FIREWALL, remedy="Other.")])
    assert causes.diagnose(cluster()) == [finding(Depth.FIREWALL)]


def test_cluster_dns_is_checked_only_in_the_primary_ip_version(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def check(evidence: Any) -> list[Finding]:
        return [finding(cause=f"DNS {evidence.version}")]

    def other_check(evidence: Any) -> list[Finding]:
        return [finding(cause=f"Other {evidence.version}")]

    monkeypatch.setattr(causes, "CHECKS", [check, other_check])
    monkeypatch.setattr(causes, "_OF_PRIMARY", [check])
    found = causes.diagnose(cluster(ranges={6: DUAL[6], 4: DUAL[4]}))
    assert [each.cause for each in found] == ["DNS 6", "Other 6", "Other 4"]


def test_a_transient_finding_lasts_if_its_kind_and_subject_recur() -> None:
    lasting, transient = finding(Depth.CONFIGURATION), finding(Depth.KERNEL)
    others = finding(kind="mtu"), finding(subject=Subject("Machine", "x"))
    assert causes.lasting([lasting, transient], others) == [lasting]
    assert causes.lasting([transient], [finding(cause="Other words.")]) == [transient]


@pytest.mark.parametrize(
    ("root", "objects", "explains"),
    [
        (obstacle("node-1"), [WEB, NOT_READY], True),
        (obstacle("node-1"), [WEB], False),
        (obstacle("node-1"), [pod("web", node="node-1", status={"phase": "Pending"})], True),
        (obstacle("node-9"), [pod("web", node="node-9")], True),
        (obstacle("node-1"), [NOT_READY], False),
        (obstacle("node-1", "node-0"), [WEB, NOT_READY], False),
        (obstacle("node-1", breaks=Breaks.PODS), [WEB, NOT_READY], False),
        (obstacle("controlplane"), [WEB, NOT_READY], True),
        (obstacle("controlplane", daemon="kubelet"), [WEB, NOT_READY], False),
        (obstacle("x", breaks=Breaks.NOTHING, pods=frozenset([("default", "web")])), [WEB], True),
        (obstacle("node-1", pods=frozenset([("other", "web")])), [WEB, NOT_READY], False),
    ],
)
def test_an_obstacle_disables_its_own_pods_or_those_of_a_node_without_the_api_server(
    root: Any, objects: Any, explains: bool
) -> None:
    evidence = cluster(objects=objects)
    assert root_of(finding(), evidence, [root]) is (root if explains else None)
    assert root_of(finding(Depth.SESSION), evidence, [root]) is None


@pytest.mark.parametrize(
    ("daemon", "is_up", "peer", "is_effect"),
    [
        ("bird", False, "node-0", True),
        ("bird", True, "node-0", False),
        ("bird", False, "node-2", False),
        ("kube-proxy", False, "node-0", False),
    ],
)
def test_the_probe_of_a_bgp_daemon_is_not_blamed_for_a_broken_session(
    daemon: str, is_up: bool, peer: str, is_effect: bool
) -> None:
    pods = [{"namespace": "default", "pod": "web", "daemons": [daemon]}]
    evidence = cluster(node("node-1", system_pods=pods, sessions=[session(peer, up=is_up)]))
    unready = replace(finding(), remedy=Remedy("Correct the readinessProbe.", purpose="guess"))
    root = obstacle("node-1", "node-0", breaks=Breaks.ROUTES)
    result = with_session_fault(unready, evidence, [root])
    assert result.kind == unready.kind
    assert result.remedy.startswith("It may recover") == is_effect


def test_a_service_has_a_root_cause_only_if_all_of_its_pods_have_one() -> None:
    second = pod("second", node="node-2", labels={"app": "web"})
    ingress = api_object("Ingress", "web", spec={"selector": {"app": "web"}})
    nodes = NOT_READY, node_object("node-2", ready=False)
    evidence = cluster(objects=[WEB, second, service("web"), service("empty"), ingress, *nodes])
    roots = [obstacle("node-2"), obstacle("node-1")]

    def root(kind: str, name: str, found: Any) -> Any:
        return root_of(finding(subject=Subject(kind, name, "default")), evidence, found)

    assert root("Service", "web", roots) is roots[1]
    assert root("Service", "web", roots[1:]) is None
    assert root("Service", "empty", roots) is root("Ingress", "web", roots) is None


def test_a_failure_raises_a_question_for_each_address_the_last_one_first() -> None:
    reply = {"direction": "reply", "header": header(SERVER_IP, CLIENT.ip)}
    steps = [step("node-0"), step("node-1"), step("node-0", "transmit"), step("node-1", **reply)]
    steps.append(step("node-2", "drop", outer=header("172.18.0.11", "172.18.0.10"), **reply))
    failed = exchange(*steps, address="10.96.0.20", endpoint=SERVER_IP, endpoint_port=8080)
    forward, back = ("node-1", "node-0"), ("node-1", "node-2")
    assert reasons.questions(attempt(failed, failed)) == [
        Question(SERVER_IP, CLIENT.ip, 0, "tcp", back),
        Question("172.18.0.11", "172.18.0.10", 0, "tcp", back),
        Question(CLIENT.ip, SERVER_IP, 8080, "tcp", forward),
        Question(CLIENT.ip, "10.96.0.20", 80, "tcp", forward),
    ]


def test_only_lost_packets_raise_questions() -> None:
    assert reasons.questions(attempt(exchange(result="ok"), exchange(purpose="request"))) == []
    assert reasons.questions(attempt(losses=(exchange(step("node-0", "drop")),))) == [QUESTION]


def test_the_machine_where_the_packet_ended_gives_the_reason() -> None:
    reason = Reason("mtu", "A setting.", "Undo it", [["podwire", "heal", "x"], ["ls"]], "Here.")
    answers = [
        ("node-2", reason._replace(cause="Another.", effect="Unrelated.")),
        ("node-0", reason._replace(effect="There.")),
        ("node-1", reason),
        ("node-3", reason),
        ("node-4", reason._replace(effect="")),
    ]
    evidence = cluster(reasons={QUESTION._replace(path=("node-0", "node-1")): answers})
    assert reasons.explain(attempt(exchange(step("node-0"), step("node-1"))), evidence, None) == (
        Finding(
            "mtu",
            Depth.CONFIGURATION,
            "A setting.",
            "Undo it: podwire heal x && ls",
            Subject("Machine", "node-1"),
            effects=("There.", "Here."),
            node="node-1",
        )
    )


def test_a_detail_counts_only_beside_a_finding_of_its_kind() -> None:
    detail = Reason(
        "mtu", "A setting.", "Undo it.", subject=("Pod", "web", "default"), is_detail=True
    )
    evidence, failed = cluster(reasons={QUESTION: [("node-2", detail)]}), attempt(exchange())
    assert reasons.explain(failed, evidence, None) is None
    assert reasons.explain(failed, evidence, finding()) is None
    assert reasons.explain(failed, evidence, finding(kind="mtu")) == (
        Finding("mtu", Depth.CONFIGURATION, "A setting.", "Undo it.", ABOUT_WEB)
    )


def test_a_podwire_command_of_a_remedy_names_the_cluster() -> None:
    with suggesting_for("lab"):
        remedy = reasons.with_commands("Do it", [["podwire", "heal"], ["echo", "a b"]])
    assert remedy == "Do it: podwire heal --name lab && echo 'a b'"
