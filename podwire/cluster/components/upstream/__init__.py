"""The real control plane: kube-apiserver, kube-controller-manager and kube-scheduler.

The real API server listens at the cluster's API address, and nothing stands in front of it.  For
the supervisor, ``controlplane`` is still one component.  Its process (``process.py``) runs the
three programs as its children, and supplies what kubeadm and a distribution's add-ons would.

- ``assembly.py`` has the order of the start.
- ``commands.py`` has the programs' flags, and ``files.py`` the files that those name.
- ``launcher.py`` starts them; ``programs.py`` restarts one, writes its log and reports its status.
- ``bootstrap.py`` creates the objects that Podwire's nodes and add-ons need, and
  ``restoration.py`` restores the definitions among them.
- ``accounts.py`` creates the controller manager's service accounts.
- The servers that the API server calls back are in ``agents/apiserver/upstream``.

The process also runs the ``ADD_ON_CONTROLLERS`` of ``agents/controllers/table.py``, over HTTP: DNS,
load balancers, Ingress, the Gateway, volumes and warnings.  ``host/server_programs.py`` checks the
user's directory of programs.
"""
