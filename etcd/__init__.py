"""etcd: a pure core, a server that is compatible with etcd's clients, and a client."""

if __name__ == "etcd":  # the folder itself was found, not podwire.etcd
    from podwire.old_names import adopt

    adopt(__name__)
else:
    import podwire.emulator  # noqa: F401 - installs the finder of moved modules
