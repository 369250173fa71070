"""The imitated programs of nodes and pods: shell, commands, DNS, servers and images."""
