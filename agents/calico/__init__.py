"""Calico: nodes claim blocks of addresses in etcd, announce them by BGP, and enforce policies.

Calico's components communicate only through its datastore in etcd.  When a pod starts, the CNI
plugin assigns an address from one of the node's blocks and stores a WorkloadEndpoint.  felix sees
the endpoint and programs its route and firewall.  confd sees the block and configures the BGP
speaker (``agents/bird``) to announce it.

The layout is that of every pod network (ARCHITECTURE.md, "Pod networks"):

- ``network.py`` is the entry point, and ``settings.py`` reads the cluster file.
- ``core/`` has the few decisions that belong to no component.
- ``node/`` is the calico-node pod: ``assembly.py`` runs the startup, the components and BIRD.
- ``control_plane.py`` serves Calico's resources in the API server, and runs the controllers.
- ``tools/`` has ``podwire calicoctl``, and the support for demo, compare, reach and diagnose.

Calico consists of several programs, so it also has a package for each of them.  These keep their
pure code in a separate ``core/``:

- ``cni/``, ``felix/`` and ``confd/`` run on each node.
- ``kubecontrollers/`` copies Kubernetes' objects into the datastore, and collects garbage.
- ``operator/`` translates an Installation, if the user installs Calico with its operator.
- ``ctl/`` is calicoctl.

The programs share the equivalent of libcalico:

- ``resource_client.py`` creates, changes and deletes resources.
- ``ipam/`` assigns and releases addresses.
- ``store/`` reads, writes and watches keys in etcd.
- ``resources/`` defines the kinds of resources, with their defaults and validation; it is pure.
"""
