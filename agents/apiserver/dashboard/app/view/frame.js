// What is around every page: the menu, the namespace, and whether the cluster answers.

import { follow, isAway, watchConnection } from "../api/collections.js";
import { ALL, NAMESPACES, pathOf } from "../api/kinds.js";
import { DEFAULT_NAMESPACE, formatRoute } from "../model/route.js";
import { askToCreate } from "./creating.js";
import { h } from "./elements.js";
import { addressOfView, chosenNamespace, currentRoute } from "./links.js";

/** Builds the frame into the page; returns where views go, and `update` for each new address. */
export function makeFrame(pages) {
  const links = pages.map(({ path, title }) => [path, h("a", {}, title)]);
  const chooser = h("select", { id: "namespace", onchange: () => choose(pages, chooser.value) });
  const main = h("main", { id: "main", tabindex: -1 });
  const away = h("div", { class: "away", role: "status", hidden: true });
  document.body.replaceChildren(
    h(
      "a",
      {
        class: "skip",
        href: "#main",
        onclick: (event) => {
          event.preventDefault();
          main.focus();
        },
      },
      "Skip to content",
    ),
    h(
      "header",
      { class: "bar" },
      h("a", { class: "brand", href: "#/" }, "Podwire"),
      h(
        "nav",
        { "aria-label": "Views" },
        links.map(([, link]) => link),
      ),
      h(
        "div",
        { class: "tools" },
        h("label", { for: "namespace", class: "unseen" }, "Namespace"),
        chooser,
        h("button", { type: "button", class: "main", onclick: askToCreate }, "Create"),
      ),
    ),
    away,
    main,
  );
  followNamespaces(chooser);
  followConnection(away);
  return {
    main,
    update: (page) => {
      for (const [path, link] of links) {
        link.href = addressOfView([path]);
        if (path === page?.path) {
          link.setAttribute("aria-current", "page");
          // On a narrow screen the menu scrolls.
          link.scrollIntoView({ block: "nearest", inline: "nearest" });
        } else link.removeAttribute("aria-current");
      }
      showNamespaces(chooser);
    },
  };
}

/** Shows the same list for another namespace; for the view of one object, its list. */
function choose(pages, namespace) {
  const { path, query } = currentRoute();
  const first = path[0] ?? pages[0].path;
  location.hash = formatRoute([first], { ...(path.length > 1 ? {} : query), namespace });
}

let names = [DEFAULT_NAMESPACE];

function followNamespaces(chooser) {
  const found = follow(
    pathOf(NAMESPACES),
    () => {
      names = [...found.objects.values()].map(({ metadata }) => metadata.name).sort();
      showNamespaces(chooser);
    },
    new AbortController().signal,
  );
}

function showNamespaces(chooser) {
  const chosen = chosenNamespace();
  const wanted = [ALL, ...new Set([chosen, ...names])].filter(
    (each, index) => each !== ALL || !index,
  );
  const known = [...chooser.options].map(({ value }) => value);
  if (wanted.join() !== known.join()) {
    chooser.replaceChildren(
      ...wanted.map((name) => h("option", { value: name }, name === ALL ? "All namespaces" : name)),
    );
  }
  chooser.value = chosen;
}

function followConnection(away) {
  watchConnection(() => {
    if (away.hidden !== isAway()) return;
    away.hidden = !away.hidden;
    const time = new Date().toLocaleTimeString();
    away.textContent = away.hidden
      ? ""
      : `No connection to the API server since ${time}. Retrying…`;
  });
}
