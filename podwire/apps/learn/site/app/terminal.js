// The terminal, which xterm.js draws.

import { h } from "./map/view/elements.js";
import { scrollByTouch } from "./touch.js";
// @ts-expect-error The export adds this file.
import { FitAddon } from "./xterm/addon-fit.js";
// @ts-expect-error The export adds this file.
import { Terminal } from "./xterm/xterm.js";

const SCROLLBACK_LINES = 5000;

/**
 * @param {(data: string) => void} onInput
 * @param {(size: {columns: number, rows: number}) => void} onResize
 */
export function terminalView(onInput, onResize) {
  const screen = h("div");
  const label = "Terminal; to leave it, press Escape and then Tab";
  const element = h("section", { class: "console", "aria-label": label }, screen);
  const terminal = new Terminal({
    fontFamily: getComputedStyle(document.documentElement).getPropertyValue("--mono"),
    fontSize: 12,
    lineHeight: 1.15,
    scrollback: SCROLLBACK_LINES,
    minimumContrastRatio: 4.5,
    theme: { background: "#10151c", foreground: "#dfe5ec", cursor: "#74b0ff" },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.onData(onInput);
  scrollByTouch(screen, terminal);
  const reportSize = () => onResize({ columns: terminal.cols, rows: terminal.rows });
  terminal.onResize(reportSize);
  // The browser handles Ctrl+V, Ctrl+C while text is selected, and Tab with Shift or after Escape.
  let previous = "";
  terminal.attachCustomKeyEventHandler(({ type, key, ctrlKey, shiftKey }) => {
    const isClipboard = ctrlKey && (key === "v" || (key === "c" && terminal.hasSelection()));
    const isLeaving = key === "Tab" && (shiftKey || previous === "Escape");
    if (type === "keydown") previous = key;
    return !(isClipboard || isLeaving);
  });
  screen.addEventListener("copy", () => setTimeout(() => terminal.clearSelection()));
  let wantsFocus = false;
  const focus = () => {
    wantsFocus = !terminal.textarea;
    terminal.textarea?.focus({ preventScroll: true });
  };
  const observer = new ResizeObserver(() => {
    if (!screen.clientHeight) return;
    if (!terminal.element) terminal.open(screen);
    fit.fit();
    if (wantsFocus) focus();
  });
  observer.observe(screen);
  return {
    element,
    reportSize,
    write: (data) => terminal.write(data),
    // Unlike reset(), this takes effect after the output that is still queued.
    reset: () => terminal.write("\x1bc"),
    focus,
    remove() {
      observer.disconnect();
      terminal.dispose();
      element.remove();
    },
    press: (key) => terminal.input(key),
    showPrompt: () => terminal.scrollToBottom(),
  };
}
