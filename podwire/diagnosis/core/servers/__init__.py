"""Decides whether the right server has responded, and names the object that chose another one.

The other layers explain packets that are lost.  Here, every packet may arrive, and the client still
gets the wrong response:

- ``responses`` compares what the endpoints of one Service, or the backends of one rule, respond.
- ``claims`` finds an address and port that one object has captured from another.
- ``translations`` finds the NAT rule that has led to a server which is no endpoint.
- ``handling`` computes what a Service, an Ingress or a Gateway does with a request.
- ``alternatives`` repeats that without a change of the journal, or without a rule or a setting.
  The trace sends the request as each alternative would, and ``verdicts`` compares the responses.
- ``former_hosts`` finds the change that has removed the host of a URL from all objects.
- ``conflicts`` finds the rules that can never apply, for ``podwire diagnose``.
"""
