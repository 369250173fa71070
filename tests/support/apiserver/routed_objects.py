"""A small cluster's objects, for the decisions about the API server's connections."""

from __future__ import annotations

import asyncio
from typing import Any

Object = dict[str, Any]


class RoutedObjects:
    """Two nodes, of which only node-1 is ready, with a pod each, and three Services."""

    def __init__(self) -> None:
        self._objects: dict[str, dict[tuple[str, str], Object]] = {}
        self.changed = asyncio.Event()
        self.synced = asyncio.Event()
        self.synced.set()
        self.add_node("node-0", "172.17.4.201", ("127.9.1.1", 10250), is_ready=False)
        self.add_node("node-1", "172.17.4.202", ("127.9.1.2", 10251))
        self.add_pod("a", "node-0", "10.2.0.5", "fd00:2::5")
        self.add_pod("b", "node-1", "10.2.1.5")
        ports = [{"name": "web", "port": 80}, {"name": "hook", "port": 443}]
        self.add("services", "shop", spec={"clusterIPs": ["10.3.0.7"], "ports": ports})
        self.add("services", "idle", spec={"clusterIPs": ["10.3.0.8"], "ports": ports})
        self.add("services", "outside", spec={"externalName": "metrics.test"})
        subset = {
            "addresses": [{"ip": "192.0.2.9"}, {"ip": "10.2.0.5", "nodeName": "node-0"}],
            "ports": [{"name": "web", "port": 8080}, {"name": "hook", "port": 8443}],
        }
        self.add("endpoints", "shop", subsets=[subset])
        self.put_api_server_at("172.17.4.101")

    def add(self, plural: str, name: str, **fields: Any) -> Object:
        namespace = "" if plural == "nodes" else "default"
        added = {"metadata": {"namespace": namespace, "name": name}, **fields}
        self._objects.setdefault(plural, {})[namespace, name] = added
        self.changed.set()
        return added

    def add_node(
        self, name: str, ip: str, kubelet: tuple[str, int], *, is_ready: bool = True
    ) -> None:
        status = {
            "addresses": [
                {"type": "InternalIP", "address": ip},
                {"type": "Hostname", "address": name},
            ],
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet[1]}},
        }
        node = self.add("nodes", name, status=status)
        node["metadata"]["annotations"] = {"podwire.dev/underlay": kubelet[0]}

    def add_pod(self, name: str, node: str, *ips: str, phase: str = "Running") -> None:
        status = {"phase": phase, "podIP": ips[0], "podIPs": [{"ip": ip} for ip in ips]}
        self.add("pods", name, spec={"nodeName": node}, status=status)

    def put_api_server_at(self, ip: str) -> None:
        self.add("endpoints", "kubernetes", subsets=[{"addresses": [{"ip": ip}]}])

    def peek(self, plural: str, namespace: str, name: str) -> Object | None:
        return self._objects[plural].get((namespace, name))

    def all(self, plural: str) -> list[Object]:
        return [*self._objects[plural].values()]

    async def until_synced(self) -> None:
        await self.synced.wait()

    async def until_changed(self) -> None:
        self.changed.clear()
        await self.changed.wait()
