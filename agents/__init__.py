"""The cluster's components: control plane, node agents and pod networks."""

if __name__ == "agents":  # the folder itself was found, not podwire.agents
    from podwire.old_names import adopt

    adopt(__name__)
else:
    import podwire.emulator  # noqa: F401 - installs the finder of moved modules
