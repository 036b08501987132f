// The event list: rows that open in place, the live view, downloads, columns, and selecting dead letters.

/** The live view removes its oldest rows beyond this many. */
const ROWS_MAX = 2000;
/** The minimum interval between status updates, which screen readers announce. */
const STATUS_MS = 1000;
const RECONNECT_MS = 2000;
const RECONNECTS_MAX = 30;
/** From this many unread events on, the live view says that it is behind. */
const BEHIND_MIN = 500;

const table = document.querySelector("table.events");
const format = (number) => number.toLocaleString("en");

function element(name, properties, ...children) {
  const created = Object.assign(document.createElement(name), properties);
  created.append(...children);
  return created;
}

/** Creates a row with one cell that spans the table. */
function wideRow(className, ...content) {
  return element("tr", { className }, element("td", { colSpan: table.tHead.rows[0].cells.length }, ...content));
}

/** Returns `url` with some of its parameters replaced. */
function withParameters(url, parameters) {
  const changed = new URL(url, location.href);
  for (const [name, value] of Object.entries(parameters)) changed.searchParams.set(name, value);
  return changed;
}

const parsePage = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");

/** Returns the message of an error page. */
const errorIn = (page) => page.querySelector("[role=alert]")?.textContent ?? "The request failed. Reload the page.";

/** Shows an event's details below its row, or hides them. */
async function toggle(row) {
  const link = row.querySelector(".position a");
  const isOpen = row.classList.toggle("open");
  link.setAttribute("aria-expanded", isOpen);
  if (!isOpen) return row.nextElementSibling.remove();
  const details = wideRow("details", "Loading…");
  row.after(details);
  const page = await fetch(link.href).then(parsePage).catch(() => null);
  const content = page?.querySelector(".event-details") ?? (page ? errorIn(page) : "The node did not respond.");
  details.cells[0].replaceChildren(content, element("a", { href: link.href }, "Open as a page"));
}

function openRowsInPlace() {
  table.addEventListener("click", (click) => {
    const row = click.target.closest("tr");
    const link = row?.querySelector(":scope > .position a");
    if (!link || click.ctrlKey || click.metaKey || click.shiftKey) return;
    const control = click.target.closest("a, input");
    const isSelecting = !getSelection().isCollapsed && row.contains(getSelection().anchorNode);
    if (control ? control !== link : isSelecting) return;
    click.preventDefault();
    toggle(row);
  });
}

/** Adds new events to the table. It continues from its cursor, so a pause or an outage skips none. */
class LiveView {
  source = null;
  isOn = false;
  shown = 0;
  skipped = 0;
  behind = 0;
  reconnects = 0;
  problem = "";

  constructor(bar) {
    [this.button, this.skipButton] = bar.querySelectorAll("button");
    this.status = bar.querySelector("[role=status]");
    this.url = bar.dataset.url;
    this.listUrl = bar.querySelector("a").href;
    this.cursor = bar.dataset.from;
    this.button.addEventListener("click", () => this.turn(!this.isOn));
    this.skipButton.addEventListener("click", () => this.connect({ isSkipping: true }));
    bar.hidden = false;
  }

  turn(isOn, problem = "") {
    Object.assign(this, { isOn, problem, reconnects: 0 });
    this.button.textContent = isOn ? "Pause" : "Resume";
    if (isOn) this.connect();
    else this.disconnect();
    this.showStatus();
  }

  disconnect() {
    clearTimeout(this.reconnectTimer);
    this.source?.close();
  }

  connect({ isSkipping = false } = {}) {
    this.disconnect();
    this.source = new EventSource(withParameters(this.url, isSkipping ? {} : { from: this.cursor }));
    const on = (type, handle) => this.source.addEventListener(type, ({ data, lastEventId }) => {
      handle(data);
      this.cursor = lastEventId || this.cursor;
      this.statusTimer ??= setTimeout(() => this.showStatus(), STATUS_MS);
    });
    on("message", (rows) => this.addRows(rows));
    on("gap", (text) => this.prepend(element("tbody", {}, wideRow("gap", text))));
    // A new stream reports the transactions that are still open.
    const heldBack = document.querySelector("#held-back");
    this.source.addEventListener("open", () => heldBack.replaceChildren());
    on("held-back", (notices) => { heldBack.innerHTML = notices; });
    on("left-out", (count) => this.addSkipped(Number(count), "because they arrived too fast"));
    on("behind", (count) => {
      if (isSkipping) this.addSkipped(this.behind, "or more");
      isSkipping = false;
      Object.assign(this, { behind: Number(count), problem: "", reconnects: 0 });
    });
    on("problem", (json) => {
      const { detail, retriable } = JSON.parse(json);
      if (!retriable) this.turn(false, detail);
    });
    this.source.addEventListener("error", () => this.reconnect());
  }

  reconnect() {
    // An outage may last any time. Only the responses that the browser treats as final are counted.
    if (this.source.readyState === EventSource.CLOSED) this.reconnects++;
    this.disconnect();
    if (this.reconnects > RECONNECTS_MAX) return this.turn(false, "The connection was lost.");
    this.problem = "Reconnecting…";
    this.showStatus();
    this.reconnectTimer = setTimeout(() => this.connect(), RECONNECT_MS);
  }

  addRows(rows) {
    // The server rendered these rows and escaped their content.
    const body = element("tbody", { innerHTML: rows, className: "new" });
    this.shown += body.rows.length;
    if (body.querySelector("[name=letter]")) document.querySelector(".letter-actions")?.removeAttribute("hidden");
    document.querySelectorAll(".no-events, .search-summary").forEach((outdated) => outdated.remove());
    this.prepend(body);
  }

  addSkipped(count, remark) {
    this.skipped += count;
    const link = element("a", { href: withParameters(this.listUrl, { view: "oldest", next: this.cursor }) }, "Read them");
    this.prepend(element("tbody", {}, wideRow("gap", `Skipped ${format(count)} events ${remark}. `, link)));
  }

  /** Adds rows at the top. If that removes old ones, the link below the table leads to them. */
  prepend(body) {
    body.dataset.from = this.cursor;
    table.tHead.after(body);
    if (table.rows.length <= ROWS_MAX) return;
    const oldest = () => table.tBodies[table.tBodies.length - 1];
    while (table.rows.length > ROWS_MAX) oldest().remove();
    const href = withParameters(this.listUrl, { next: oldest().dataset.from });
    document.querySelector("nav.pages")?.remove();
    table.parentElement.after(element("nav", { className: "pages", ariaLabel: "More events" }, element("a", { href, rel: "next" }, "Older events")));
  }

  showStatus() {
    clearTimeout(this.statusTimer);
    this.statusTimer = null;
    const isBehind = this.isOn && this.behind >= BEHIND_MIN;
    const parts = [`${format(this.shown)} new`];
    if (this.skipped) parts.push(`${format(this.skipped)} skipped`);
    if (isBehind) parts.push(`${format(this.behind)} still to read`);
    const text = `${parts.join(", ")}${this.isOn ? "" : " (paused)"}${this.problem && `. ${this.problem}`}`;
    if (this.status.textContent !== text) this.status.textContent = text;
    this.skipButton.hidden = !isBehind;
  }
}

/** Downloads a file, and offers the next one if it was cut. */
async function download(url) {
  const status = document.querySelector(".download-status");
  status.hidden = false;
  status.textContent = "Preparing the download…";
  try {
    const response = await fetch(url);
    const name = response.headers.get("content-disposition")?.match(/filename="(.*)"/)[1];
    if (!name) return status.replaceChildren(errorIn(await parsePage(response)));
    const file = URL.createObjectURL(await response.blob());
    element("a", { href: file, download: name }).click();
    URL.revokeObjectURL(file);
    const count = Number(response.headers.get("highwater-events"));
    status.textContent = `Downloaded ${format(count)} ${count === 1 ? "event" : "events"}.`;
    const next = response.headers.get("link")?.match(/<(.*)>/)[1];
    if (next) {
      const href = new URL(next, url);
      const order = href.searchParams.get("view") === "newest" ? " The next part has older events, so publish it before this one." : "";
      status.append(` The file was cut at its limit.${order} `, element("a", { href }, "Download the next part"));
    }
    const gap = new URLSearchParams(response.headers.get("highwater-gap") ?? "");
    if (gap.has("from")) status.append(` Partition ${gap.get("partition")} no longer has the events between offsets ${gap.get("from")} and ${gap.get("to")}.`);
    const hold = new URLSearchParams(response.headers.get("highwater-held-by") ?? "");
    if (hold.has("offset")) {
      const transaction = hold.get("transaction") ? `the open transaction ${hold.get("transaction")}` : "an open transaction";
      status.append(` Partition ${hold.get("partition")} stops at offset ${hold.get("offset")}, at ${transaction}.`);
    }
  } catch {
    status.textContent = "The download failed: the node did not respond.";
  }
}

function selectLetters(form) {
  const [all, button] = [form.querySelector("[type=checkbox]"), form.querySelector("button")];
  const boxes = () => [...document.querySelectorAll("[name=letter]")];
  const update = () => {
    const selected = boxes().filter((box) => box.checked).length;
    button.textContent = selected ? `Redrive ${selected} selected` : "Redrive selected";
    for (const action of form.querySelectorAll("button")) action.disabled = selected === 0;
    all.checked = selected > 0 && selected === boxes().length;
    all.indeterminate = selected > 0 && !all.checked;
  };
  all.addEventListener("change", () => {
    for (const box of boxes()) box.checked = all.checked;
    update();
  });
  document.addEventListener("change", update);
  addEventListener("pageshow", update);
  all.parentElement.hidden = false;
  update();
}

/** Keeps the choice of a start from contradicting the typed offset or time. */
function linkStartFields({ elements: { view, at } }) {
  let isChosen = false;
  view.addEventListener("change", () => {
    isChosen = ["offset", "time"].includes(view.value);
    if (isChosen) at.focus();
    else at.value = "";
  });
  at.addEventListener("input", () => {
    if (isChosen) return;
    const text = at.value.trim();
    // A long number may be an offset or a Unix time. The server decides, from the topic's offsets.
    const isUndecided = /^(\d{10,})?$/.test(text);
    view.value = isUndecided ? "newest" : /^(\d+:)?[\d,]+$/.test(text) ? "offset" : "time";
  });
}

/** Keeps the checkboxes of the column chooser and its text field in agreement. */
function linkColumns(chooser) {
  const [choices, input] = [chooser.querySelector(".choices"), chooser.querySelector("[name=columns]")];
  // A quoted name may contain separators.
  const typed = () => (input.value.match(/(?:"(?:\\.|[^"\\])*"|[^\s,"])+/g) ?? []).map((path) => path.replace(/^json\./, ""));
  const checked = [...choices.querySelectorAll(":checked")];
  // Use the server's spelling of each path, as the checkboxes do.
  if (checked.length > 0) input.value = checked.map((box) => box.value).join(", ");
  choices.addEventListener("change", ({ target: box }) => {
    const others = typed().filter((path) => path !== box.value);
    input.value = (box.checked ? [...others, box.value] : others).join(", ");
  });
  input.addEventListener("input", () => {
    for (const box of choices.querySelectorAll("input")) box.checked = typed().includes(box.value);
  });
  choices.hidden = choices.childElementCount === 0;
}

document.querySelectorAll("details.columns").forEach(linkColumns);
document.querySelectorAll("form.event-search").forEach(linkStartFields);
document.querySelectorAll(".letter-actions").forEach(selectLetters);
if (table) {
  openRowsInPlace();
  document.querySelectorAll(".live").forEach((bar) => new LiveView(bar));
  document.addEventListener("click", (click) => {
    const link = click.target.closest(".downloads a, .download-status a");
    if (!link) return;
    click.preventDefault();
    download(link.href);
  });
}
