"""Descriptions of pods, exactly as two public tutorials of 2017 and 2018 print them."""

from __future__ import annotations

from typing import Any

from podwire.emulator.userland.shell.commands.kubectl.core.describe.table import describe
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Related
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES
from tests.support.builders import running_pod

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


def frontend() -> dict[str, Any]:
    """Return the pod that the tutorial of 2017 describes."""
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
    name = "frontend-456680569"
    toleration = {
        "key": "node.kubernetes.io/not-ready",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 300,
    }
    return running_pod(
        f"{name}-fsgp5",
        "172.17.4.201",
        ip="10.2.59.13",
        labels={"app": "guestbook", "pod-template-hash": "456680569", "tier": "frontend"},
        metadata={"ownerReferences": [{"kind": "ReplicaSet", "name": name, "controller": True}]},
        container=container,
        priority=0,
        volumes=[{"name": token, "secret": {"secretName": token}}],
        tolerations=[toleration],
        status={
            "hostIP": "172.17.4.201",
            "startTime": "2017-04-06T14:28:28Z",
            "qosClass": "Burstable",
            "conditions": [{"type": each, "status": "True"} for each in types],
            "containerStatuses": [status],
        },
    )


def test_a_pod_in_2017() -> None:
    text = describe(RELEASES["1.5"], frontend(), Related(events=()))
    assert text.expandtabs() == IN_2017


def test_a_pod_in_2018_has_more_lines_and_different_wording() -> None:
    text = describe(RELEASES["1.11"], frontend(), Related(events=()))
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
    leaving = frontend()
    leaving["metadata"] |= {
        "deletionTimestamp": "2017-04-06T14:30:00Z",
        "deletionGracePeriodSeconds": 30,
    }
    text = describe(RELEASES["1.5"], leaving, Related(events=())).expandtabs()
    assert "Terminating (expires Thu, 06 Apr 2017 14:30:00 +0000)\n" in text
    assert "Termination Grace Period:       30s\n" in text
