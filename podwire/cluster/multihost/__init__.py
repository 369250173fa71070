"""One cluster on many machines, each with a supervisor and a share of the nodes.

Each machine has a cluster directory that looks complete.  Where a component runs elsewhere, a proxy
socket (a *stand-in*) listens at its usual address.  Start at ``machines.py``, which extends a
supervisor.

- ``core/`` has the ``Roster`` of machines and their nodes, and the admission that assigns names and
  addresses, without I/O.
- ``link/`` carries datagrams, streams and notes over one TLS 1.3 connection.  In its join
  handshake, machines compare their versions of Podwire.  Machines have a separate CA.  The
  framing is Podwire's, because HTTP/2 has no frame that may be dropped, and only its client opens
  streams.
- ``interconnect/`` is the component that users know as ``gateway``.  It has the stand-ins, which
  ``layout.py`` derives from the pod network.  ``mesh.py`` dials the first machine, and others on
  demand; otherwise the first one relays.
- ``first/`` decides the roster, and ``member/`` follows it.  ``keeper.py`` stores it and starts the
  local nodes.  ``plan.nodes`` are local, and ``plan.remote`` are the others.
- ``sharing/`` lets each supervisor serve requests for the whole cluster.  Process faults go to the
  owning supervisor; the first machine stores all others with a revision.
- ``hub/`` is a watch cache on each machine, with one connection to the API server and one to etcd.

The roster and the faults are files of the first machine and not keys in etcd, because etcd can
itself be the target of a fault.  Clocks of different machines are never compared:
``diagnosis/core/packets/causal_order.py`` orders a trace by its packets.
"""
