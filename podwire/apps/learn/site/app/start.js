// Starts the page, or explains why it cannot run. A file:// page could not load a module.

(async () => {
  try {
    if (location.protocol === "file:")
      throw new Error(
        "This page needs a web server. In its directory, run " +
          "“python3 -m http.server 8000 --bind 127.0.0.1”, and open http://127.0.0.1:8000/.",
      );
    if (typeof WebAssembly !== "object")
      throw new Error(
        "This page needs WebAssembly, which this browser lacks or has disabled. " +
          "Use a current Chrome, Edge, Firefox or Safari.",
      );
    const { main } = await import("./main.js").catch((error) => {
      throw new Error(`A script of this site is missing or cannot run: ${error.message}`);
    });
    await main();
  } catch (error) {
    const notice = { className: "notice bad", textContent: error.message };
    Object.assign(document.getElementById("startup") ?? document.body, notice);
  }
})();
