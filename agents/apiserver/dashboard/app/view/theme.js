// The colour theme, which the browser remembers.

import { h } from "./elements.js";

const STORED_AS = "podwire-theme";
const THEMES = { system: "System theme", light: "Light theme", dark: "Dark theme" };

/** Applies the theme that was chosen last. */
export function restoreTheme() {
  try {
    document.documentElement.dataset.theme = localStorage.getItem(STORED_AS) ?? "system";
  } catch {
    // The browser blocks storage, so the system's theme applies.
  }
}

/** Returns the control that switches the theme. */
export function themeSwitch() {
  const { dataset } = document.documentElement;
  const onchange = ({ target }) => {
    dataset.theme = target.value;
    try {
      localStorage.setItem(STORED_AS, target.value);
    } catch {
      // The browser blocks storage, so the choice lasts until the page is reloaded.
    }
  };
  const options = Object.entries(THEMES).map(([value, title]) =>
    h("option", { value, selected: value === dataset.theme }, title),
  );
  return h("select", { id: "theme", "aria-label": "Theme", onchange }, options);
}
