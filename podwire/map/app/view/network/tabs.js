// The tabs of the side panel.

import { h, setText } from "../elements.js";

/**
 * Returns a tab list with one panel for each tab.
 *
 * @param {{name: string, title: string, content: Element}[]} tabs
 * @param {(name: string) => void} onChoose
 */
export function tabsView(tabs, onChoose) {
  const parts = tabs.map(({ name, title, content }) => {
    const onkeydown = ({ key }) => {
      const index = offered().indexOf(named(name));
      const next = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: -1 }[key];
      const other = next === undefined ? undefined : offered().at(next % offered().length);
      other?.button.focus();
      other?.button.click();
    };
    const [id, panelId] = [`tab-${name}`, `panel-${name}`];
    const badge = h("span", { class: "badge" });
    const onclick = () => onChoose(name);
    const attributes = { type: "button", role: "tab", id, "aria-controls": panelId };
    const button = h("button", { ...attributes, onclick, onkeydown }, title, badge);
    const labelled = { role: "tabpanel", id: panelId, "aria-labelledby": id, tabindex: 0 };
    return { name, badge, button, panel: h("div", labelled, content) };
  });
  const buttons = parts.map(({ button }) => button);
  const offered = () => parts.filter(({ button }) => !button.hidden);
  const named = (name) => offered().find((part) => part.name === name) ?? offered()[0];
  return {
    list: h("div", { role: "tablist", "aria-label": "Side panel" }, buttons),
    panels: parts.map(({ panel }) => panel),
    /** Adds a tab to the list, or removes it. The first tab in the list is the default. */
    offer(name, isOffered) {
      for (const part of parts) if (part.name === name) part.button.hidden = !isOffered;
    },
    show(name) {
      for (const part of parts) {
        const isShown = part === named(name);
        part.button.ariaSelected = String(isShown);
        part.button.tabIndex = isShown ? 0 : -1;
        part.panel.hidden = !isShown;
      }
    },
    focus: (name) => named(name).panel.focus(),
    count: (name, number) => setText(named(name).badge, number ? String(number) : ""),
  };
}
