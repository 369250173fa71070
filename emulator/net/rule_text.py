"""Reads the text of an iptables rule without importing the packet filter."""

from __future__ import annotations

import re


def saved_arguments(text: str) -> list[str]:
    """Return the arguments that created a rule, given its text as iptables-save writes it.

    Unlike ``tokenize``, this keeps quotes and spaces in the names that are written unquoted.
    """
    quoted = r'(?:(?<=--comment )|(?<=--name )|(?<=--log-prefix ))"((?:\\.|[^"\\])*)"'
    interface = r"(?<![^ ]-[io] )(?<=-[io] ).+?(?= (?:! )?-[opfmjg](?: |\Z)|\Z)"
    return [
        word[0] if word[1] is None else re.sub(r"\\(.)", r"\1", word[1])
        for word in re.finditer(f"{quoted}|{interface}|[^ ]+", text, re.DOTALL)
    ]
