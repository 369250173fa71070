"""Read the selectors of policies and of their rules' source and destination; pure.

All become selectors of endpoints: a namespace is a label, and the labels of namespaces and service
accounts are labels with the prefixes ``pcns.`` and ``pcsa.``, which endpoints get from profiles
(libcalico-go/lib/backend/syncersv1/updateprocessors).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.calico.felix.core.model import NAMESPACE_LABEL, EntityRule, PolicyRule
from podwire.agents.calico.resources.selector import (
    All,
    And,
    Comparison,
    Global,
    Has,
    In,
    Node,
    Not,
    Or,
    Selector,
    parse_selector,
)
from podwire.agents.calico.resources.unenforced import unsupported_match

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping


_NAMESPACE_PREFIX, _ACCOUNT_PREFIX = "pcns.", "pcsa."
# The IP version that a rule's protocol implies.
_VERSIONS = {"icmp": 4, "1": 4, "icmpv6": 6, "58": 6}


def _prefixed(node: Node, prefix: str) -> Node:
    """The same test of labels under a prefix (``pcns.``, ``pcsa.``)."""
    match node:
        case Has(label):
            return Has(prefix + label)
        case Comparison(label, op, value):
            return Comparison(prefix + label, op, value)
        case In(label, values, negated):
            return In(prefix + label, values, negated)
        case Not(operand):
            return Not(_prefixed(operand, prefix))
        case And(operands):
            return And(tuple(_prefixed(each, prefix) for each in operands))
        case Or(operands):
            return Or(tuple(_prefixed(each, prefix) for each in operands))
    return node


def namespace_selector(text: str) -> Node:
    """The selector of the endpoints in the namespaces that a selector matches."""
    root = parse_selector(text).root
    if isinstance(root, All):
        return Has(NAMESPACE_LABEL)
    if isinstance(root, Global):
        return Not(Has(NAMESPACE_LABEL))
    return _prefixed(root, _NAMESPACE_PREFIX)


def _accounts(match: Mapping[str, Any]) -> Node | None:
    """The selector of endpoints for ``serviceAccounts`` of a rule."""
    tests: list[Node] = []
    names = match.get("names") or []
    if names:
        label = "projectcalico.org/serviceaccount"
        tests.append(In(label, tuple(sorted(dict.fromkeys(names)))))
    if match.get("selector"):
        tests.append(_prefixed(parse_selector(match["selector"]).root, _ACCOUNT_PREFIX))
    if not tests:
        return None
    return tests[0] if len(tests) == 1 else And(tuple(tests))


def policy_selector(spec: Mapping[str, Any], namespace: str) -> Selector:
    """The endpoints that a policy applies to: by its selectors and its namespace."""
    root: Node = parse_selector(str(spec.get("selector") or "all()")).root
    if spec.get("serviceAccountSelector"):
        accounts = _prefixed(parse_selector(spec["serviceAccountSelector"]).root, _ACCOUNT_PREFIX)
        root = And((root, accounts))
    if namespace:
        return Selector(And((root, Comparison(NAMESPACE_LABEL, "==", namespace))))
    if spec.get("namespaceSelector"):
        root = And((root, namespace_selector(spec["namespaceSelector"])))
    return Selector(root)


def entity_selector(entity: Mapping[str, Any], namespace: str) -> Selector | None:
    """The endpoints that a rule's source or destination selects; None if it has no selector."""
    text = str(entity.get("selector") or "")
    spaces = str(entity.get("namespaceSelector") or "")
    accounts = _accounts(entity.get("serviceAccounts") or {})
    if not text and not spaces and accounts is None:
        return None
    root: Node | None = None
    if spaces:
        root = namespace_selector(spaces)
    elif namespace:
        root = Comparison(NAMESPACE_LABEL, "==", namespace)
    for test in (parse_selector(text).root if text else None, accounts):
        if test is not None:
            root = test if root is None else And((root, test))
    assert root is not None
    return Selector(root)


# Rules ---------------------------------------------------------------------------------------


def read_rules(
    rules: Iterable[Mapping[str, Any]] | None, namespace: str, version: int = 4
) -> tuple[PolicyRule, ...]:
    """The rules of one direction that can be enforced on the packets of an IP version."""
    return tuple(
        _rule(rule, namespace)
        for rule in rules or ()
        if rule.get("ipVersion") in (None, version)
        and _VERSIONS.get(_protocol(rule.get("protocol")), version) == version
        and not unsupported_match(rule)
    )


def _rule(rule: Mapping[str, Any], namespace: str) -> PolicyRule:
    return PolicyRule(
        str(rule["action"]),
        _protocol(rule.get("protocol")),
        _protocol(rule.get("notProtocol")),
        _icmp(rule.get("icmp")),
        _icmp(rule.get("notICMP")),
        _entity_rule(rule.get("source") or {}, namespace),
        _entity_rule(rule.get("destination") or {}, namespace),
    )


def _protocol(value: object) -> str:
    return "" if value is None else str(value).lower()


def _icmp(value: Mapping[str, Any] | None) -> tuple[int, int | None] | None:
    if not value or value.get("type") is None:
        return None
    code = value.get("code")
    return int(value["type"]), None if code is None else int(code)


def _entity_rule(entity: Mapping[str, Any], namespace: str) -> EntityRule:
    negated = str(entity.get("notSelector") or "")
    return EntityRule(
        entity_selector(entity, namespace),
        parse_selector(negated) if negated else None,
        tuple(map(str, entity.get("nets") or ())),
        tuple(map(str, entity.get("notNets") or ())),
        tuple(map(str, entity.get("ports") or ())),
        tuple(map(str, entity.get("notPorts") or ())),
    )
