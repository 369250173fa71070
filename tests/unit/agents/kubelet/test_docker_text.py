"""What docker prints of containers, and the names that the kubelet gave them."""

from __future__ import annotations

import pytest

from podwire.agents.kubelet.docker.core import listing
from podwire.agents.kubelet.docker.core.inspection import document
from podwire.agents.kubelet.docker.core.record import DockerContainer, docker_name, find
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.templates.execution import render

NOW = 1_491_500_000.0
FRONTEND = DockerContainer(
    "dcd179bdc1b7df32bc97975d7dd16c10f90878227f0f7c6f313ab07902eabf53",
    "k8s_php-redis.8f2bd26c_frontend-456680569-fsgp5_default_4d42085e_aa22f51f",
    "gcr.io/google-samples/gb-frontend:v4",
    "sha256:d44e",
    ("apache2-foreground",),
    NOW - 3 * 3600 - 5,
    pid=1234,
)


def test_a_row_is_that_of_docker_1_12() -> None:
    text = listing.table(listing.PS_HEADINGS, [listing.ps_fields(FRONTEND, NOW, truncated=True)])
    head, row, _ = text.split("\n")
    assert head == (
        "CONTAINER ID        IMAGE                                  COMMAND                "
        "CREATED             STATUS              PORTS               NAMES"
    )
    assert row == (
        'dcd179bdc1b7        gcr.io/google-samples/gb-frontend:v4   "apache2-foreground"   '
        f"3 hours ago         Up 3 hours                              {FRONTEND.name}"
    )


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.5, "Less than a second"),
        (59, "59 seconds"),
        (61, "About a minute"),
        (3599, "59 minutes"),
        (3600, "About an hour"),
        (47 * 3600, "47 hours"),
        (13 * 86400, "13 days"),
        (15 * 86400, "2 weeks"),
        (100 * 86400, "3 months"),
        (800 * 86400, "2 years"),
    ],
)
def test_durations_have_one_unit(seconds: float, text: str) -> None:
    assert listing.duration(seconds) == text


def test_a_container_is_found_by_any_part_of_its_id_that_no_other_has() -> None:
    other = FRONTEND._replace(container_id="dc00", name="other")
    known = (FRONTEND, other)
    assert find(known, "dcd") is FRONTEND
    assert find(known, "other") is other
    assert find(known, "dc") == "multiple IDs found with provided prefix: dc"
    assert find(known, "") is find(known, "ff") is None


def test_names_have_a_hash_in_2017_and_the_attempt_later() -> None:
    arguments = ("c", {"a": 1}, "web-1", "default", "uid", 2, "run")
    parts = docker_name(*arguments, hashed=True).split("_")
    assert (parts[0], parts[2:5], len(parts[5])) == ("k8s", ["web-1", "default", "uid"], 8)
    assert parts[1].startswith("c.")
    assert docker_name(*arguments, hashed=False) == "k8s_c_web-1_default_uid_2"


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{{.State.Pid}}", "1234"),
        ("{{ .State.Running }} {{json .Config.Cmd}}", 'true ["apache2-foreground"]'),
        ("{{range .Config.Cmd}}<{{.}}>{{end}}", "<apache2-foreground>"),
        ("{{if .State.Dead}}dead{{else}}alive{{end}}", "alive"),
        ('{{index .Config.Labels "a"}}{{len .Args}}', "<no value>0"),
    ],
)
def test_templates_read_the_inspected_document(template: str, text: str) -> None:
    assert render(template, document(FRONTEND)) == text


@pytest.mark.parametrize(
    ("template", "error"),
    [
        ("{{.Nope}}", 'map has no entry for key "Nope"'),
        ("{{.State", "unclosed action"),
        ("{{range .Args}}", "unexpected EOF"),
        ("{{end}}", "unexpected {{end}}"),
        ("{{}}", "missing value for command"),
        ("{{foo}}", 'function "foo" not defined'),
        ("{{if .Args}}" * 60, "nested blocks"),
    ],
)
def test_a_wrong_template_gives_go_s_error(template: str, error: str) -> None:
    with pytest.raises(UsageError, match=error.replace("{", r"\{").replace(".", r"\.")):
        render(template, document(FRONTEND))
