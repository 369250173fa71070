"""Finds the settings for Calico's operator that it ignores or rejects."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.installations import NOT_APPLIED, running_of
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import condition_of, name_of
from podwire.emulator.kube.client.addon_kinds import OPERATOR_GROUP

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence

INSTALLATION: Final = f"Installation.{OPERATOR_GROUP}"


def rejections(evidence: Evidence) -> list[str]:
    """Return why the operator does not apply the Installation; a second sentence is the remedy."""
    from podwire.agents.calico.operator.core.status import DEGRADED, INVALID

    statuses = evidence.all(f"TigeraStatus.{OPERATOR_GROUP}")
    degraded = (condition_of(each, DEGRADED) or {} for each in statuses)
    return [*dict.fromkeys(str(x.get("message")) for x in degraded if x.get("reason") == INVALID)]


def operator_notes(evidence: Evidence) -> Iterator[Reason]:
    """Yield a note on each ignored or rejected setting; the report shows only their causes."""
    installations = evidence.all(INSTALLATION)
    if not installations or not evidence.nodes:
        return
    from podwire.agents.calico.operator.core.ignored import ignored_settings

    states = [each for node in evidence.nodes.values() for each in node["system_pods"]]
    running = running_of(evidence.network, states)
    if not running.has_operator:
        for reason in (x for each in installations for x in running.without_operator(each)):
            yield reason._replace(cause=f"{reason.cause} {reason.remedy}.")
        return

    for each in (*installations, *evidence.all(f"APIServer.{OPERATOR_GROUP}")):
        subject = each["kind"], name_of(each), ""
        for text in ignored_settings(each):
            cause = f"{each['kind']} {name_of(each)}: {text}."
            remedy = "Remove it, or do not rely on it in this cluster"
            yield Reason(NOT_APPLIED, cause, remedy, subject=subject)
    has_calico_node = any(name_of(each) == "calico-node" for each in evidence.all("DaemonSet"))
    if not has_calico_node and any(each["is_awaited"] for each in states):
        return  # The rejection is the cause of the finding that the network is not installed.
    for message in rejections(evidence):
        cause = f"Calico's operator does not apply the Installation: {message}"
        subject = "Installation", "default", ""
        yield Reason(NOT_APPLIED, cause, "Correct the Installation", subject=subject)
