"""What dns-suffix and dns-server-list read in /etc/resolv.conf."""

from __future__ import annotations


def first_list(text: str, keyword: str) -> list[str] | None:
    """The words of the first line that begins with the keyword; None if there is none."""
    for line in text.splitlines():
        if line.startswith(keyword):
            return line.split(" ")[1:]
    return None
