// What a terminal needs on a touch screen: xterm.js does not scroll by touch, and a phone's
// keyboard lacks the keys of a shell.

import { h } from "./map/view/elements.js";

const KEYS = {
  Enter: "\r",
  Tab: "\t",
  Up: "\x1b[A",
  Down: "\x1b[B",
  "Ctrl-C": "\x03",
  "Ctrl-D": "\x04",
};

/** Returns a row of keys; a tap on one calls `onKey` with its characters. */
export function touchKeys(onKey) {
  // The terminal keeps the focus, so that the phone's keyboard stays open.
  const onmousedown = (event) => event.preventDefault();
  const button = ([name, data]) =>
    h("button", { type: "button", onmousedown, onclick: () => onKey(data) }, name);
  const row = { class: "touch-keys", role: "group", "aria-label": "Keys" };
  return h("div", row, Object.entries(KEYS).map(button));
}

/** Makes a finger scroll the terminal in `screen`, and past its first or last line the page. */
export function scrollByTouch(screen, terminal) {
  // Where the finger was at the last scroll. Unlike clientY, this does not move with the page.
  let lastY = 0;
  const isFinger = ({ pointerType, isPrimary }) => pointerType !== "mouse" && isPrimary;
  screen.addEventListener("pointerdown", (event) => {
    if (isFinger(event)) lastY = event.screenY;
  });
  // After a quick swipe, Chromium would start an invisible fling, and use the next tap to stop it.
  const preventFling = (event) => event.touches.length === 1 && event.preventDefault();
  screen.addEventListener("touchmove", preventFling, { passive: false });
  screen.addEventListener("pointermove", (event) => {
    if (!isFinger(event) || !event.buttons) return;
    const lineHeight = screen.clientHeight / terminal.rows;
    const lines = Math.trunc((lastY - event.screenY) / lineHeight);
    if (lines === 0) return;
    lastY -= lines * lineHeight;
    const { viewportY, baseY } = terminal.buffer.active;
    if (viewportY === (lines > 0 ? baseY : 0)) scrollBy(0, lines * lineHeight);
    else terminal.scrollLines(lines);
  });
}
