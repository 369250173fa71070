// Runs jq's WebAssembly build within limits, for replacements/jq.py.

import { makeLoadJq } from "./jq-wasm.js";

// Function calls of one run, which take a few seconds; wasm_fuel.py has added the counter.
const MAX_CALLS = 150_000_000;
const MAX_MEMORY_BYTES = 256 * 1024 * 1024;
const PAGE_BYTES = 65536;

/** Returns `run(input, program, flags)`, whose result is undefined if jq exceeds a limit. */
export async function startJq(binary) {
  const module = await WebAssembly.compile(binary);
  let exports;
  const jq = await makeLoadJq({})({
    async instantiateWasm(imports, onSuccess) {
      const instance = await WebAssembly.instantiate(module, imports);
      ({ exports } = instance);
      onSuccess(instance, module);
    },
  });
  const memory = Object.values(exports).find((each) => each instanceof WebAssembly.Memory);
  const grow = memory.grow.bind(memory);
  memory.grow = (pages) => {
    if (memory.buffer.byteLength + pages * PAGE_BYTES > MAX_MEMORY_BYTES) throw new RangeError();
    return grow(pages);
  };
  // A new instance cannot be started synchronously, so an aborted run restores the memory.
  let initial;
  return function run(input, program, flags) {
    initial ??= new Uint8Array(memory.buffer).slice();
    exports.fuel.value = MAX_CALLS;
    const log = console.error;
    console.error = () => {}; // the caller reports a lack of memory
    try {
      return jq.raw(input, program, [...flags]);
    } catch (error) {
      if (!(error instanceof WebAssembly.RuntimeError || error instanceof RangeError)) throw error;
      new Uint8Array(memory.buffer).set(initial);
      return undefined;
    } finally {
      console.error = log;
    }
  };
}
