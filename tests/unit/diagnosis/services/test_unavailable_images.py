"""What is reported about failed pulls, and about the stand-ins that replace images."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.services.images import (
    check_stand_ins,
    missing_image,
    stand_in_notes,
    with_pulls_merged,
)
from podwire.emulator.host.oci.core.references import STAND_IN_DIGEST
from tests.support.diagnosis.edits import with_field
from tests.support.diagnosis.servers import WEB_IP, site
from tests.support.diagnosis.services import NODE_0_IP, about, attempt, finding, probe, web_pod

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding
    from tests.support.diagnosis.evidence import Fields


def stand_in(number: int = 1, **fields: Any) -> Fields:
    obj = with_field(web_pod(number, **fields), "spec.containers.0.image", "shop:1")
    return with_field(obj, "status.containerStatuses.0.imageID", f"shop@{STAND_IN_DIGEST}")


def pull(name: str, remedy: str = "Load it.", **fields: Any) -> Finding:
    return finding("pod-image", f"Pod/{name}", f"Pod {name} has no image.", remedy, **fields)


def test_failed_pulls_with_the_same_remedy_are_one_finding() -> None:
    others = [replace(pull("c"), kind="pod-crash"), pull("d", "Undo the edit.")]
    second = pull("b", effects=("has no image", "Service b has no endpoints."))
    merged, *kept = with_pulls_merged([pull("a"), *others, second])
    assert kept == others
    assert (merged.cause, merged.subject) == ("2 pods cannot pull their images.", about("Pod/a"))
    assert merged.effects == (pull("a").cause, second.cause, "Service b has no endpoints.")


@pytest.mark.parametrize(
    ("numbers", "names"), [([1], "pod web-1"), ([1, 2], "pods web-1 and web-2")]
)
def test_all_running_stand_ins_share_a_note(numbers: list[int], names: str) -> None:
    stopped = with_field(stand_in(3), "status.containerStatuses.0.state", {"terminated": {}})
    (note,) = check_stand_ins(site(stopped, *map(stand_in, numbers)))
    assert (note.kind, note.subject, note.is_note) == ("stand-in", about("Pod/web-1"), True)
    assert note.cause.startswith(f"Stand-ins replace unavailable images in {names};")


def test_a_trace_mentions_the_stand_ins_that_it_has_reached() -> None:
    evidence, unreached = site(stand_in()), (probe(WEB_IP), probe(NODE_0_IP, result="ok"))
    assert stand_in_notes(attempt(*unreached), evidence) == []
    for reached in (probe(result="ok", to=(WEB_IP, 80)), probe(WEB_IP, 80, "ok", to=("", 0))):
        (note,) = stand_in_notes(attempt(*unreached, reached, reached), evidence)
        assert note.startswith("pod web-1 runs a stand-in for the unavailable image shop:1;")


def test_a_missing_image_is_not_blamed_for_the_port_of_another_container() -> None:
    obj = stand_in(ports=[{"containerPort": 80}, {"containerPort": 443}])
    obj["spec"]["containers"].append({"name": "proxy", "ports": [{"containerPort": 9000}]})
    assert [missing_image(obj, number) for number in (80, 81, 9000)] == ["shop:1", "shop:1", ""]
