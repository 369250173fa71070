network: weave
topology:
  text: |
    nodes 3
    link 0 1
    link 1 2
