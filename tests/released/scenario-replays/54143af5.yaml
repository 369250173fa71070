version: 9
podwire: "0.7.0.dev0"
test: "scenario.py::test_two_blocks"
seed: 1866238003
cluster_seed: 0
time_limit: 609
setup_seed: 0
failure:
  type: "AssertionError"
  file: "scenario.py"
  line: 16
  function: "test_two_blocks"
  code: "assert [await is_cut(podwire_cluster), await is_cut(podwire_cluster)] != [True, True]"
chaos: {"targets": ["node-0", "node-1"], "faults": ["cut"]}
faults:
- {at: 0s, for: 2s, cut: [node-1, node-0]}
- {block: 2, at: 0s, for: 2s, cut: [node-0, node-1]}
