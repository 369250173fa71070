"""Kubernetes libraries: API machinery and the client.

- ``apimachinery/`` has the objects: ``kinds/`` (one file per kind), patches, schemas, tables, and
  the CEL interpreter.
- ``client/`` has informers, work queues and events, modeled on client-go.
- ``manifests/`` has the one reader of manifests, and the one writer of YAML.
- ``fields/`` classifies each field as implemented, harmless or not emulated.
- ``changes/`` derives differences and undos from the journal of users' writes.
- ``streaming/`` is the server side of exec, attach and port-forward over SPDY.
- ``cluster_policy/``, ``metallb/`` and ``gateway/`` have the objects of cluster-wide policies,
  MetalLB and the Gateway API.  ``agents/controllers/gateway`` writes the status of each Gateway,
  and creates its proxy (``userland/gateway``).
"""
