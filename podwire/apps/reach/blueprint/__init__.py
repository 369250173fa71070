"""Turns the user's validated objects into a running cluster.

The cluster should look like the real one to a packet: the same nodes, addresses, labels and
policies.  What the input does not say is assumed, and a note tells the user so.  The user's images
never run; each container is replaced with a stand-in that listens on its ports.

``plan`` is the pure entry point, and returns a ``Blueprint``.  It uses these modules:

* ``workloads`` finds the workloads, and ``dns`` finds or adds cluster DNS, with its ``corefile``.
* ``nodes`` chooses the nodes, and ``address_plan`` the address ranges, with the arithmetic of
  ``addresses``.  ``cluster_file`` writes both into a cluster file, and ``layout`` joins these
  first steps.
* ``stand_ins`` replaces the containers, ``controllers`` builds the objects that keep the pods
  running, and ``workload_objects`` joins both.  ``objects`` copies everything else.
* ``readiness``, ``target_ports``, ``endpoints``, ``ingresses`` and ``balancers`` keep the faults of
  a dump, and ``differences`` lists whatever is not kept.

``install`` then creates the planned objects in a running cluster.
"""
