"""Writes all generated files: ``make generate``."""

from __future__ import annotations

import json

from docs.tools import (
    ROOT,
    api_reference,
    cli_reference,
    cluster_reference,
    field_reference,
    finding_reference,
    limit_reference,
    stack_reference,
    sync_stub,
    timer_reference,
)
from podwire.agents import networks
from podwire.cluster.spec.schema import cluster_schema, schema_text

DOCUMENTATION = ("description", "default")


def generated() -> dict[str, str]:
    """Return what each generated file should contain, by its path in the repository."""
    schema = cluster_schema(networks.NAMES)
    features = _read("docs/features.md")
    timers = timer_reference.tables_by_page()
    return {
        **{name: timer_reference.generate(_read(name), timers[name]) for name in timers},
        "docs/cli.md": cli_reference.generate(),
        **{f"docs/{name}": text for name, text in api_reference.generate().items()},
        "docs/extension-api.md": api_reference.generate_extensions(),
        "docs/cluster-file.md": cluster_reference.generate(_read("docs/cluster-file.md"), schema),
        "docs/features.md": limit_reference.generate(features, limit_reference.read_limits()),
        "docs/fields.md": field_reference.generate(),
        "docs/findings.md": finding_reference.generate(),
        "docs/served-code.md": stack_reference.generate(_read("docs/served-code.md")),
        "docs/cluster.schema.json": schema_text(networks.NAMES),
        "chart/files/cluster.schema.json": _chart_schema(),
        "podwire/testing/sync_methods.pyi": sync_stub.generate(),
    }


def _read(name: str) -> str:
    return (ROOT / name).read_text(encoding="utf-8")


def _chart_schema() -> str:
    """Return the schema without documentation; a chart can read only its own files."""

    def without_documentation(schema: dict[str, object]) -> dict[str, object]:
        return {key: value for key, value in schema.items() if key not in DOCUMENTATION}

    schema = json.loads(schema_text(networks.NAMES), object_hook=without_documentation)
    return json.dumps(schema, separators=(",", ":")) + "\n"


def main() -> None:
    """Rewrite the files that are out of date."""
    for name, text in generated().items():
        path = ROOT / name
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            path.write_text(text, encoding="utf-8")
            print(f"updated {name}")


if __name__ == "__main__":
    main()
