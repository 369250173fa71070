"""flannel: each node leases a subnet in etcd, and routes the other nodes' subnets to their owners.

etcd holds one network configuration, and one key for each leased subnet, such as
``/coreos.com/network/subnets/10.2.59.0-24``.  flanneld, the daemon of a node, creates its own key
and watches the others.  For each of them it adds a route, through VXLAN or directly (host-gw).
``core/leaser.py`` describes the states of a lease, and why two nodes cannot lease one subnet.
If the user installs flannel with ``--kube-subnet-mgr``, the subnet is the Node's ``podCIDR``.

The layout is that of every pod network (ARCHITECTURE.md, "Pod networks"):

- ``network.py`` is the entry point, and ``settings.py`` reads the cluster file.
- ``core/`` decides which subnet to lease (``leaser.py``), and which devices, routes and rules the
  leases require (``backend.py``, ``rules.py``).
- ``node/`` runs flanneld (``daemon.py``), which accesses etcd through ``registry.py`` and the
  kernel through ``netlink.py``.  ``assembly.py`` combines it with the CNI plugins.
- ``control_plane.py`` writes the network configuration, and deletes the leases of removed nodes.
- ``tools/`` has the steps of ``podwire demo``.
"""
