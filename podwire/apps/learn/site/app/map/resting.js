// Saves power while nobody uses the page: the dashes of flows then move one step a second, because
// their smooth animation takes a fifth of a core without a GPU.

const REST_AFTER_MS = 20_000;
const STEP_MS = 1000;
const STEPS_PER_CYCLE = 4;
const INPUTS = ["keydown", "pointerdown", "pointermove", "wheel"];

/**
 * @param {HTMLElement} map
 * @param {AbortSignal} signal Removes the listeners from the lesson's page.
 */
export function restWithoutInput(map, signal) {
  let usedAtMs = performance.now();
  const wake = () => {
    usedAtMs = performance.now();
    map.classList.toggle("resting", false);
  };
  for (const target of [window, parent])
    for (const type of INPUTS)
      target.addEventListener(type, wake, { capture: true, passive: true, signal });
  setInterval(() => {
    const isResting = map.classList.toggle("resting", performance.now() - usedAtMs > REST_AFTER_MS);
    const isMoving = ["live", "stale", "replay"].includes(map.dataset.connection ?? "");
    if (!isResting || !isMoving || document.hidden) return;
    for (const animation of map.getAnimations({ subtree: true })) {
      const cycleMs = Number(animation.effect?.getTiming().duration);
      animation.currentTime = Number(animation.currentTime) + cycleMs / STEPS_PER_CYCLE;
    }
  }, STEP_MS);
}
