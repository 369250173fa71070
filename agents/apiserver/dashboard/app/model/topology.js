// The cluster's topology in the JSON form of emulator/net/topology.py, and its events.

const STATES = {
  starting: ["busy", "Starting"],
  stopping: ["busy", "Stopping"],
  crashed: ["bad", "Crashed"],
  "powered-off": ["bad", "Powered off"],
  hung: ["bad", "Hung"],
};

// The description names a fault's targets; the pods behind them change.
const identity = (fault) => JSON.stringify({ ...fault, pods: null, machines: null });

/** Returns the topology after an event; see `apply` in emulator/net/events.py. */
export function applyEvent(topology, { type, topology: snapshot, machine, fault, name, state }) {
  if (type === "Snapshot") return snapshot;
  const { machines, faults } = topology;
  const isFault = (each) => identity(each) === identity(fault);
  const changed = {
    MachineAdded: () => ({ machines: [...machines, machine] }),
    MachineChanged: () => ({
      machines: machines.map((each) => (each.name === machine.name ? machine : each)),
    }),
    MachineRemoved: () => ({ machines: machines.filter((each) => each.name !== name) }),
    StateChanged: () => ({
      machines: machines.map((each) => (each.name === name ? { ...each, state } : each)),
    }),
    FaultAdded: () => ({ faults: [...faults, fault] }),
    FaultRetargeted: () => ({ faults: faults.map((each) => (isFault(each) ? fault : each)) }),
    FaultRemoved: () => ({ faults: faults.toSpliced(faults.findIndex(isFault), 1) }),
  }[type];
  return { ...topology, ...changed?.() };
}

/** Returns a machine's first address, or "". */
export const addressOf = (machine) => machine.interfaces[0]?.addresses[0].split("/")[0] ?? "";

/** Returns the machines by their Node's address; a Node's name may differ from its machine's. */
export const byAddress = ({ machines }) =>
  new Map(
    machines.flatMap((machine) => {
      const own = machine.loopback ? [machine.loopback] : (machine.interfaces[0]?.addresses ?? []);
      return own.map((each) => [each.split("/")[0], machine]);
    }),
  );

/** Returns `{level, text, why}` of a machine that is not running, else null. */
export function machineStatus(machine) {
  const [level, text] = STATES[machine?.state] ?? [];
  return level ? { level, text, why: "" } : null;
}

/** Adds to a node's row what the topology knows before Kubernetes does. */
export function withMachine(row, machine) {
  const status = machineStatus(machine);
  const why = `Kubernetes reports: ${row.status.text}`;
  return { ...row, zone: machine?.zone ?? "", status: status ? { ...status, why } : row.status };
}
