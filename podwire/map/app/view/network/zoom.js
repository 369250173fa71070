// A picture shrinks to fit its pane. This button then shows it at its full size, with scroll bars.

import { h, setText } from "../elements.js";

// A picture that has shrunk less than this is legible as it is.
const MIN_LEGIBLE_SCALE = 0.9;

/** Returns the button, whose `update` takes the element around the visible picture. */
export function zoomButton() {
  /** @type {HTMLElement | null} */
  let pane = null;
  let isZoomed = false;
  const onclick = () => {
    isZoomed = !isZoomed;
    if (pane) update(pane);
  };
  const element = h("button", { type: "button", class: "zoom", hidden: true, onclick });

  /** @param {HTMLElement} visiblePane */
  function update(visiblePane) {
    pane = visiblePane;
    const { width = 0, height = 0 } = pane.querySelector("svg")?.viewBox.baseVal ?? {};
    pane.style.setProperty("--full-width", `${width}px`);
    pane.style.setProperty("--full-height", `${height}px`);
    pane.classList.toggle("zoomed", isZoomed);
    const scale = Math.min(pane.offsetWidth / width, pane.offsetHeight / height);
    element.hidden = !isZoomed && !(scale < MIN_LEGIBLE_SCALE);
    setText(element, isZoomed ? "Fit" : "Zoom");
  }

  return { element, update };
}
