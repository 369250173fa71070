// Waiting between attempts.

const FIRST_MS = 250;
const LONGEST_MS = 4000;

const waiting = new Set();

/** Ends all pauses: the server answers again. */
export function endPauses() {
  waiting.forEach((end) => end());
}

/** Waits twice as long each time, until it is reset. */
export class Pause {
  #next = FIRST_MS;

  reset() {
    this.#next = FIRST_MS;
  }

  /** Resolves after the time, at once when `signal` aborts, or with all other pauses. */
  wait(signal) {
    const milliseconds = this.#next;
    this.#next = Math.min(2 * milliseconds, LONGEST_MS);
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        signal.removeEventListener("abort", end);
        waiting.delete(end);
        resolve(undefined);
      };
      const timer = setTimeout(end, milliseconds);
      signal.addEventListener("abort", end);
      waiting.add(end);
    });
  }
}
