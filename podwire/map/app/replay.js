// Starts a saved replay: shows the history that the document contains.

import { History } from "./model/history.js";
import { Player } from "./model/player.js";
import { HISTORY_ID, unpack } from "./model/replay-file.js";
import { h } from "./view/elements.js";
import { changeQuery } from "./view/links.js";
import { notice } from "./view/marks.js";
import { MapView } from "./view/network/map-view.js";
import { restoreTheme } from "./view/theme.js";

restoreTheme();
const main = h("main");
document.body.replaceChildren(main);
const text = document.getElementById(HISTORY_ID)?.textContent ?? "";
const content = await Promise.resolve(text)
  .then(unpack)
  .catch(() => null);
if (content) {
  const player = new Player(History.from(content.history), false);
  if (!location.hash) changeQuery(content.query);
  const view = new MapView(player, new AbortController().signal, null);
  main.append(view.element);
  view.seek(content.time);
  addEventListener("hashchange", () => view.change({}));
  document.title = `${player.history.frameAt(player.time).frame?.cluster} · Podwire replay`;
} else {
  main.append(notice("This replay is damaged or incomplete. Save it again from the map."));
}
