"""Update iptables' tables to felix's desired rules, without changing other programs' rules.

felix's rules are recognized by the hash in their comment, and only hashes are compared.  Chains
that differ are rewritten, felix's rules in built-in chains are moved back to their place, and
unused chains are deleted: one iptables-restore for each table.  Source: felix/iptables/table.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.felix.core.names import COMMENT_PREFIX, OWN_PREFIX
from podwire.agents.calico.felix.core.rules import Chain
from podwire.emulator.net.stack.netfilter.matches.fields import CommentMatch

if TYPE_CHECKING:
    from podwire.agents.calico.felix.core.chains import TableRules
    from podwire.emulator.base.memo import Memo
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
    from podwire.emulator.net.stack.netfilter.rules import Rule, Table

# felix computes the hashes of appended rules as if their chain's name had this suffix.
APPENDED: Final = "*appends*"


def _hash_of(rule: Rule) -> str:
    """The hash in a rule's comment, "" for a rule that is not felix's."""
    for match in rule.spec.matches:
        if isinstance(match, CommentMatch) and match.text.startswith(COMMENT_PREFIX):
            return match.text[len(COMMENT_PREFIX) :]
    return ""


def appended_lines(chain: Chain) -> tuple[list[str], list[str]]:
    """The rules felix appends to a built-in chain, and their hashes."""
    named = Chain(chain.name + APPENDED, chain.rules)
    return named.lines(), named.hashes()


def _has_rules(present: list[Rule], wanted: Chain) -> bool:
    return [_hash_of(rule) for rule in present] == wanted.hashes()


def restore_text(table: Table, name: str, wanted: TableRules, memo: Memo, *, insert: bool) -> str:
    """Input for iptables-restore --noflush that updates a table; "" if nothing differs."""
    declared: list[str] = []
    rules: list[str] = []
    removed: list[str] = []
    own = {chain.name: chain for chain in wanted.chains}
    for chain in wanted.chains:
        present = table.chains.get(chain.name)
        # Each edit gives a chain a new list of rules, so the memo misses no other program's edit.
        if present is None or not memo.call((name, chain.name), _has_rules, present.rules, chain):
            declared.append(f":{chain.name} - [0:0]")
            rules += [f"-A {chain.name} {line}" for line in chain.lines()]
    for builtin in table.builtins:
        rules += _hook_lines(table, builtin, wanted, insert=insert)
    for present_name in table.present:
        if present_name.startswith(OWN_PREFIX) and present_name not in own:
            declared.append(f":{present_name} - [0:0]")
            removed.append(f"-X {present_name}")
    if not declared and not rules:
        return ""
    return "\n".join([f"*{name}", *declared, *rules, *removed, "COMMIT", ""])


def _hook_lines(table: Table, builtin: str, wanted: TableRules, *, insert: bool) -> list[str]:
    """Move felix's rules in a built-in chain to their place, if they are not there."""
    first = next((chain for chain in wanted.inserts if chain.name == builtin), Chain(builtin))
    last = next((chain for chain in wanted.appends if chain.name == builtin), Chain(builtin))
    last_lines, last_hashes = appended_lines(last)
    present = [_hash_of(rule) for rule in table.chains[builtin].rules]
    others = [each for each in present if not each]
    head = first.hashes()
    expected = [*head, *others, *last_hashes] if insert else [*others, *head, *last_hashes]
    if present == expected:
        return []
    lines = [
        f"-D {builtin} {number}" for number in range(len(present), 0, -1) if present[number - 1]
    ]
    if insert:
        lines += [f"-I {builtin} 1 {line}" for line in reversed(first.lines())]
    else:
        lines += [f"-A {builtin} {line}" for line in first.lines()]
    return lines + [f"-A {builtin} {line}" for line in last_lines]


def full_text(wanted: dict[str, TableRules]) -> str:
    """All rules, a line each as for iptables-restore."""
    lines = []
    for rules in wanted.values():
        for chain in (*rules.chains, *rules.inserts):
            lines += [f"-A {chain.name} {line}" for line in chain.lines()]
        for chain in rules.appends:
            lines += [f"-A {chain.name} {line}" for line in appended_lines(chain)[0]]
    return "\n".join(lines)


def sync_tables(
    netfilter: Netfilter, wanted: dict[str, TableRules], memo: Memo, *, insert: bool
) -> int:
    """Apply what differs; returns the number of changed tables.

    With the ``memo`` of the previous call, only chains that changed on either side are compared.
    Raises RestoreError (a UsageError) with the line that iptables-restore rejected.
    """
    memo.start_run()
    touched = 0
    for name, rules in wanted.items():
        text = restore_text(netfilter.table(name), name, rules, memo, insert=insert)
        if text:
            netfilter.restore(text, noflush=True)
            touched += 1
    return touched
