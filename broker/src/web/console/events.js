// The live view of a topic.

/** The most rows that the live view keeps in the table. */
const ROWS_MAX = 500;
/** The minimum interval between status updates, which screen readers announce. */
const STATUS_MS = 5000;

/** Sets up the live view, which shows new events until the user pauses it. */
function follow(bar) {
  const [button, status] = [bar.querySelector("button"), bar.querySelector("[role=status]")];
  const rows = document.querySelector("table.events tbody");
  let source = null, shown = 0, leftOut = 0, updatedAt = 0;

  const updateStatus = (always) => {
    const now = Date.now();
    if (!always && now - updatedAt < STATUS_MS) return;
    updatedAt = now;
    const more = leftOut ? `, ${leftOut.toLocaleString("en")} skipped because they arrived too fast` : "";
    status.textContent = `${shown.toLocaleString("en")} new${more}${source ? "" : " (paused)"}`;
  };

  const start = () => {
    const partition = bar.dataset.partition;
    source = new EventSource(bar.dataset.live + (partition ? `?partition=${partition}` : ""));
    source.addEventListener("message", (event) => {
      // The server rendered this row and escaped its content.
      const row = document.createElement("template");
      row.innerHTML = event.data;
      rows.prepend(row.content);
      while (rows.children.length > ROWS_MAX) rows.lastElementChild.remove();
      shown += 1;
      updateStatus(false);
    });
    source.addEventListener("left-out", (event) => {
      leftOut += Number(event.data);
      updateStatus(false);
    });
    source.addEventListener("error", () => {
      if (source && source.readyState === EventSource.CLOSED) stop("The connection was closed.");
    });
    button.textContent = "Pause";
    button.setAttribute("aria-pressed", "true");
    updateStatus(true);
  };

  const stop = (why) => {
    source.close();
    source = null;
    button.textContent = "Resume";
    button.setAttribute("aria-pressed", "false");
    updateStatus(true);
    if (why) status.textContent = why;
  };

  bar.hidden = false;
  button.addEventListener("click", () => (source ? stop() : start()));
}

document.querySelectorAll("[data-live]").forEach(follow);
