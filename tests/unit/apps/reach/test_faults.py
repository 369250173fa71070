"""Findings with one cause are merged, and only new ones fail a job."""

from __future__ import annotations

import argparse
from dataclasses import replace

from podwire.apps.reach.core.report import FlowResult, PolicyChange, ReachFinding
from podwire.apps.reach.findings.faults import Faults
from podwire.apps.reach.result import Reachability
from podwire.cli.reach import exit_code


def without_dns(name: str, policy: str = "deny") -> ReachFinding:
    cause = f"NetworkPolicy {policy} isolates {name}, so a query from {name} is dropped"
    return ReachFinding(name, "dns", f"{name} cannot resolve names", cause)


def report_of(*findings: ReachFinding, base: tuple[ReachFinding, ...] = ()) -> Reachability:
    faults = Faults()
    for finding in findings:
        faults.add(finding)
    return Reachability(findings=faults.findings(base))


def test_findings_share_a_line_only_if_one_object_causes_them() -> None:
    api, web, other = without_dns("api"), without_dns("web"), without_dns("db", "other")
    assert f"! {api.summary}; {web.summary}\n" in str(report_of(api, web, other))
    response = "the DNS lookup of kubernetes.default ends with NXDOMAIN"
    for cause, lines in (("it has not started", 2), (response, 1)):
        report = report_of(replace(api, cause=cause), replace(web, cause=cause))
        assert str(report).count("!") == lines


def test_json_and_ungrouped_text_have_each_finding() -> None:
    report = report_of(without_dns("api"), without_dns("web"))
    assert [each["subject"] for each in report.to_json()["findings"]] == ["api", "web"]
    assert str(report.ungrouped()).count("!") == 2


def test_an_old_finding_does_not_hide_a_new_one_with_its_cause() -> None:
    api, db, web = map(without_dns, ("api", "db", "web"))
    report = report_of(db, web, base=(api, db))
    assert {each.subject: each.is_new for each in report.findings} == {"db": False, "web": True}
    assert f"! {web.summary}\n" in str(report)


def test_only_new_findings_and_expectations_fail_with_the_option() -> None:
    args = argparse.Namespace(fail_on_new_findings=True)
    new = without_dns("web")
    changed = Reachability(policy_changes=(PolicyChange("mesh", "added", ()),))
    unmet = FlowResult("shop", "web", "api:80", "tcp", "open", "blocked", "")

    assert exit_code(replace(changed, findings=(new,)), args) == 3
    assert exit_code(replace(changed, findings=(replace(new, is_new=False),)), args) == 0
    assert exit_code(replace(changed, flows=(unmet,)), args) == 1
