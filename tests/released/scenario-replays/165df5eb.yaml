version: 2
test: "scenario.py::test_two_blocks"
seed: 0
time_limit: 609
faults:
- {at: 0s, for: 1s, cut: [node-1, node-0]}
- {block: 2, at: 0s, for: 1s, cut: [node-1, node-0]}
