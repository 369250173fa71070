"""The process from which nodes are forked avoids imports that every node would pay for."""

from __future__ import annotations

import subprocess
import sys
import textwrap

from podwire.emulator.kube.apimachinery import kinds


def test_nodes_do_not_load_kinds() -> None:
    code = f"""
        import sys
        import podwire.agents.calico.network, podwire.agents.flannel.network
        import podwire.cluster.components.preload

        assert "podwire.agents.node.daemon" in sys.modules
        loaded = [name for name in sys.modules if name.startswith("{kinds.__name__}")]
        assert not loaded, loaded
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)
