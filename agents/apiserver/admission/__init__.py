"""Admission control: webhooks, policies and Pod Security Standards.

``control.py`` runs them in upstream's order, and ``core/`` has the pure logic.  Plug-ins that only
read other objects (ServiceAccount, LimitRanger) are in the kinds' strategies and in
``registry/quotas.py``.
"""
