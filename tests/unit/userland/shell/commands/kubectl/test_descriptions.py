"""Descriptions of pods, exactly as two public tutorials of 2017 and 2018 print them."""

from __future__ import annotations

from typing import Any

from podwire.emulator.userland.shell.commands.kubectl.core.describe.table import describe
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Related
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES

TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
# The blanks that end some lines are written as "_".
IN_2017 = """\
Name:           frontend-456680569-fsgp5
Namespace:      default
Node:           172.17.4.201/172.17.4.201
Start Time:     Thu, 06 Apr 2017 14:28:28 +0000
Labels:         app=guestbook
                pod-template-hash=456680569
                tier=frontend
Status:         Running
IP:             10.2.59.13
Controllers:    ReplicaSet/frontend-456680569
Containers:
  php-redis:
    Container ID:       docker://dcd179bdc1b7
    Image:              gcr.io/google-samples/gb-frontend:v4
    Image ID:           docker-pullable://gcr.io/google-samples/gb-frontend@sha256:d44e
    Port:               80/TCP
    Requests:
      cpu:              100m
      memory:           100Mi
    State:              Running
      Started:          Thu, 06 Apr 2017 14:28:29 +0000
    Ready:              True
    Restart Count:      0
    Volume Mounts:
      /var/run/secrets/kubernetes.io/serviceaccount from default-token-1zk8w (ro)
    Environment Variables:
      GET_HOSTS_FROM:   env
Conditions:
  Type          Status
  Initialized   True_
  Ready         True_
  PodScheduled  True_
Volumes:
  default-token-1zk8w:
    Type:       Secret (a volume populated by a Secret)
    SecretName: default-token-1zk8w
QoS Class:      Burstable
Tolerations:    <none>
No events.
""".replace("_\n", " \n")


def pod(**changes: Any) -> dict[str, Any]:
    token = "default-token-1zk8w"
    container = {
        "name": "php-redis",
        "image": "gcr.io/google-samples/gb-frontend:v4",
        "ports": [{"containerPort": 80, "protocol": "TCP"}],
        "resources": {"requests": {"cpu": "100m", "memory": "100Mi"}},
        "env": [{"name": "GET_HOSTS_FROM", "value": "env"}],
        "volumeMounts": [{"name": token, "mountPath": TOKEN_PATH, "readOnly": True}],
    }
    status = {
        "name": "php-redis",
        "containerID": "docker://dcd179bdc1b7",
        "imageID": "docker-pullable://gcr.io/google-samples/gb-frontend@sha256:d44e",
        "ready": True,
        "restartCount": 0,
        "state": {"running": {"startedAt": "2017-04-06T14:28:29Z"}},
    }
    types = ("Initialized", "Ready", "ContainersReady", "PodScheduled")
    found: dict[str, Any] = {
        "kind": "Pod",
        "metadata": {
            "name": "frontend-456680569-fsgp5",
            "namespace": "default",
            "labels": {
                "app": "guestbook",
                "pod-template-hash": "456680569",
                "tier": "frontend",
            },
            "ownerReferences": [
                {"kind": "ReplicaSet", "name": "frontend-456680569", "controller": True}
            ],
        },
        "spec": {
            "nodeName": "172.17.4.201",
            "priority": 0,
            "containers": [container],
            "volumes": [{"name": token, "secret": {"secretName": token}}],
            "tolerations": [
                {
                    "key": "node.kubernetes.io/not-ready",
                    "operator": "Exists",
                    "effect": "NoExecute",
                    "tolerationSeconds": 300,
                }
            ],
        },
        "status": {
            "phase": "Running",
            "hostIP": "172.17.4.201",
            "podIP": "10.2.59.13",
            "startTime": "2017-04-06T14:28:28Z",
            "qosClass": "Burstable",
            "conditions": [{"type": each, "status": "True"} for each in types],
            "containerStatuses": [status],
        },
    }
    return {**found, **changes}


def test_a_pod_in_2017() -> None:
    text = describe(RELEASES["1.5"], pod(), Related(events=()))
    assert text.expandtabs() == IN_2017


def test_a_pod_in_2018_has_more_lines_and_different_wording() -> None:
    text = describe(RELEASES["1.11"], pod(), Related(events=()))
    for line in (
        "Priority:           0\n",
        "PriorityClassName:  <none>\n",
        "Annotations:        <none>\n",
        "Controlled By:      ReplicaSet/frontend-456680569\n",
        "    Host Port:      0/TCP\n",
        "    Environment:\n      GET_HOSTS_FROM:  env\n",
        "  ContainersReady   True \n",
        "Tolerations:     node.kubernetes.io/not-ready:NoExecute for 300s\n",
        "Events:          <none>\n",
    ):
        assert line in text


def test_a_pod_that_is_being_deleted() -> None:
    leaving = pod()
    leaving["metadata"] |= {
        "deletionTimestamp": "2017-04-06T14:30:00Z",
        "deletionGracePeriodSeconds": 30,
    }
    text = describe(RELEASES["1.5"], leaving, Related(events=())).expandtabs()
    assert "Terminating (expires Thu, 06 Apr 2017 14:30:00 +0000)\n" in text
    assert "Termination Grace Period:       30s\n" in text
