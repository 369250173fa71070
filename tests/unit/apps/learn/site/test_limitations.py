"""Which lessons can run in a browser."""

from __future__ import annotations

import dataclasses
import json

import pytest
import yaml

from podwire.apps.learn import catalog
from podwire.apps.learn.lesson import Apply, Command, parse
from podwire.apps.learn.site.limitations import check_runs_in_browser
from podwire.emulator.base.errors import UsageError

LESSON = parse(catalog.read_source("overlay"), "overlay")
OBJECTS_WITH_TLS = [
    "{kind: Secret, type: kubernetes.io/tls}",
    "{kind: Ingress, spec: {tls: [{hosts: [web]}]}}",
    "{kind: Gateway, spec: {listeners: [{port: 443, protocol: HTTPS}]}}",
    "{kind: Pod, spec: {containers: [{readinessProbe: {httpGet: {scheme: HTTPS}}}]}}",
    "{kind: Pod, spec: {containers: [{command: [curl, 'https://web']}]}}",
    "{kind: ConfigMap, data: {default.conf: 'server { listen 443 ssl; }'}}",
    "{kind: Ingress, metadata: {annotations: {example.com/backend-protocol: HTTPS}}}",
    "{kind: ValidatingWebhookConfiguration}",
]
SCRIPTS_WITH_TLS = [
    "curl -k https://web",
    "URL='HTTPS://web'\ncurl $URL",
    "echo start; wget -qO- https://web | grep -q nginx",
    'echo "$(curl https://web)"',
    "echo https://web | xargs curl",
    "kubectl create secret tls web --cert=a --key=b",
    "kubectl create ingress web --rule='web/=web:80,tls=web'",
    *(f"kubectl apply -f - <<EOF\n{yaml.dump(yaml.safe_load(x))}EOF" for x in OBJECTS_WITH_TLS),
    *(f"kubectl patch x y -p '{json.dumps(yaml.safe_load(x))}'" for x in OBJECTS_WITH_TLS),
]


def applying(text: str) -> tuple[Apply]:
    return (Apply("setup[0]", text, (yaml.safe_load(text),)),)


@pytest.mark.parametrize("name", catalog.NAMES)
def test_the_built_in_lessons_run_in_a_browser(name: str) -> None:
    assert check_runs_in_browser(parse(catalog.read_source(name), name)) is None


@pytest.mark.parametrize("text", OBJECTS_WITH_TLS)
def test_an_object_that_needs_tls_is_rejected(text: str) -> None:
    with pytest.raises(UsageError, match=r"^setup\[0\]: .* needs TLS"):
        check_runs_in_browser(dataclasses.replace(LESSON, setup=applying(text)))


@pytest.mark.parametrize("script", SCRIPTS_WITH_TLS)
def test_a_script_that_needs_tls_is_rejected_in_every_place(script: str) -> None:
    command = Command("there", script)
    places = dict.fromkeys(("setup", "fault", "solution"), (command,))
    places |= {"look": script, "checks": (dataclasses.replace(LESSON.checks[0], command=command),)}
    for field, value in places.items():
        with pytest.raises(UsageError, match=r"^(there|look): .* needs TLS"):
            check_runs_in_browser(dataclasses.replace(LESSON, **{field: value}))


def test_a_mention_of_tls_is_accepted() -> None:
    look = """# see https://example.com
curl -sI http://web:443 | grep -q 'Location: https://web'
echo "see https://example.com"
"""
    objects = """{metadata: {annotations: {docs: 'https://example.com'}},
      spec: {tls: [], ports: [{name: https, port: 443}]}, data: {a: 'return 301 https://web;'}}"""
    lesson = dataclasses.replace(LESSON, look=look, setup=applying(objects))
    assert check_runs_in_browser(lesson) is None


def test_a_field_that_virtual_time_rejects_is_rejected() -> None:
    with pytest.raises(UsageError, match=r"^cluster\.open: not available in the browser"):
        check_runs_in_browser(dataclasses.replace(LESSON, cluster="open: true"))
