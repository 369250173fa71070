"""Sends generated requests to the built-in API server and to kube-apiserver, and compares them.

Both servers run with RBAC, and without controllers or kubelets.  A case is a pure function of its
seed (``cases.py``): three objects of one kind, sometimes a prelude that changes one of them, and
one request.  Its kind, verb, subresource, options, their spelling, the body's flaws, the headers,
the user's role and an admission policy are drawn independently.  About half of the requests are
valid.

Compared are the status code, the answer, whether there are warnings, what the policy was told, and
the objects afterwards.  Of a refusal only the reason and the causes' fields count, never the text.
A difference is of one of three classes:

``effect``
    Other objects are left, one server refuses what the other does, or the answers' contents differ.
``code``
    Both refuse, differently.  Where Kubernetes fails with a 500, any other refusal is right.
    Where it writes and then answers 406 or 500, it is also right to refuse without a change.
``setup``
    The objects differ before the request.  The rest of the case does not repeat that difference.

``known.py`` lists the differences that stay.  The report has one example of each signature, without
the parts of the request that the difference does not need.

Every run of a case has new names, so a real server can serve many runs, also concurrently::

    python -m tests.generated.requests --serve /tmp/real &
    python -m tests.generated.requests --real /tmp/real --seeds 0:1000 --verb delete
    python -m tests.generated.requests --real /tmp/real --seeds 7 --verbose

Pods are bound only to a node that does not exist, so neither server connects to a kubelet.  The
events of a watch with both ``sendInitialEvents`` and bookmarks are compared only if
``PODWIRE_TEST_ETCD`` is etcd 3.4.31, 3.5.13 or later.
"""
