"""One node: an emulated kernel, its underlay, the pod network, the kubelet and kube-proxy.

This package assembles the other agents into a machine.  The assembly is the same in an OS process
and in virtual time: a ``RoleEnv`` and a ``Platform`` (``platform.py``) supply all that differs.

Start at ``Node`` in ``daemon.py``, which builds these layers in order:

1. The kernel.  ``boot.py`` creates it with its NIC, from a ``NodeConfig``.
2. The uplink.  ``uplink.py`` connects the NIC to the other machines, through ``segment.py`` or, in
   a routed cluster, ``fabric/``.  ``peers.py`` finds their real sockets.
   ``boundary/`` carries traffic to and from the host.
3. The daemons.  ``services.py`` runs the pod network, kube-proxy and the kubelet, as systemd units
   (``units/``).  With ``systemPods``, the network daemons follow their pods (``system_pods/``).
4. The servers through which users operate the node: the control channel (``control/``) and
   ``ssh_server.py``.  Both run shell commands with ``commands.py``.

``faults.py`` applies the cluster's faults to this node, ``fault_counts/`` counts their packets, and
``program_faults.py`` stops or slows single programs.  ``core/`` has the pure decisions.  The parts
that pod networks also use are in ``agents/node_base``.

A router is the same machine without a kubelet.  A separately started node also prints protocol
events and packets (``terminal/``).
"""
