"""Runs a test's servers, clients and programs in the network of a pod.

For ``Cluster.serve``, a ``replica`` starts one of the ``programs`` as a ``process`` whenever its
container starts.  ``network``, ``threads``, ``signals`` and ``in_cluster`` keep that code in its
pod.  ``crash`` disposes of it when it is killed, and ``teardown`` when it exits.  ``host_programs``
implements ``Cluster.run``, and ``host_access`` ``Cluster.url``.  ``supervision`` raises the
failures of all these programs in the test.

Served code runs in the test's process.  A context variable names its ``Instance``, one run of a
container, which has separate thread pools, signal handlers, variables and in-cluster configuration.

- While a ``serve`` block is open, ``network`` wraps the event loop and the socket module, and
  dispatches on that variable.  ``base/cpython/native_calls.py`` reports the network calls of C
  libraries, which are rejected, as are child processes.
- ``files`` keeps the file locks and SQLite connections of instances apart.  It releases them
  together with the files of C libraries, which it finds at each switch between instances.
- ``modules`` gives the instances of an import string their own copies of the project's modules.
- ``interpreter_exit`` keeps the exit handlers of packages away from a crashed pod's files.
- ``stragglers`` interrupts the threads that do not stop by themselves, also after an exit.

A host program is a container of the kubelet too.  A keeper process outside the pod
(``cluster/client/program_keeper.py``) starts it whenever the kubelet starts that container.
"""
