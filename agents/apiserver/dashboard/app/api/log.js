// The log of a container, which goes on after the connection or the container ended.

import { PODS, pathOf } from "./kinds.js";
import { Pause } from "./pause.js";
import { lines, stream } from "./stream.js";

// Lines of the past that are read at first.
const TAIL = 1000;

/**
 * Calls `onLine(time, text)` for each line, and `onState(error)` when it was refused, or with null
 * when it goes on.
 *
 * Every line has its time, so that after an interruption no line is missing or comes twice.
 */
export async function followLog({
  namespace,
  pod,
  container,
  isPrevious,
  signal,
  onLine,
  onState,
}) {
  const path = pathOf(PODS, namespace, pod, "log");
  const pause = new Pause();
  let last = "";
  while (!signal.aborted) {
    const query = new URLSearchParams({ container, timestamps: "true" });
    if (isPrevious) query.set("previous", "true");
    else query.set("follow", "true");
    if (last) query.set("sinceTime", `${last.slice(0, 19)}Z`);
    else query.set("tailLines", String(TAIL));
    const known = last;
    const take = lines((line) => {
      const space = line.indexOf(" ");
      const time = line.slice(0, space);
      if (known && sortable(time) <= sortable(known)) return;
      last = time;
      pause.reset();
      onLine(time, line.slice(space + 1));
    });
    try {
      await stream(`${path}?${query}`, { signal, onOpen: () => onState(null), onText: take });
      if (isPrevious) return;
    } catch (error) {
      if (signal.aborted) return;
      onState(error);
      // What has ended does not come back; a server does.
      if (isPrevious && !error.isAway) return;
    }
    await pause.wait(signal);
  }
}

/** A time with all its nine decimals, which a server may shorten. */
function sortable(time) {
  const [seconds, fraction = ""] = time.replace("Z", "").split(".");
  return `${seconds}.${fraction.padEnd(9, "0")}`;
}
