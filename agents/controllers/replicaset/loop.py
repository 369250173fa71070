"""Keeps each ReplicaSet's pods at the desired number."""

from __future__ import annotations

from podwire.agents.controllers.shared.replicas import replica_controller
from podwire.emulator.kube.client.resource import REPLICASETS

CONTROLLER = replica_controller("replicaset", REPLICASETS)
