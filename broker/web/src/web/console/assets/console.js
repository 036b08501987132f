// What every page shares: copy buttons, menus, chart readouts, times in the chosen zone, and parts
// that refresh themselves.

const REFRESH_MS = 5000;
/** How long a page ignores further submissions while it waits for a response. */
const RESUBMIT_MS = 15_000;
const ZONE_KEY = "highwater-zone";

/** Reads or writes a preference. A browser may deny access to its storage. */
function preference(key, value) {
  try {
    if (value !== undefined) localStorage.setItem(key, value);
    return localStorage.getItem(key);
  } catch {
    return value;
  }
}

let isUtc = preference(ZONE_KEY) === "utc";

/** The minutes by which the chosen zone is ahead of UTC at `date`. */
const zoneMinutes = (date) => (isUtc ? 0 : -date.getTimezoneOffset());

function showTime(element) {
  const date = new Date(element.dateTime);
  const shifted = new Date(date.getTime() + zoneMinutes(date) * 60_000);
  if (Number.isNaN(shifted.getTime())) return;
  element.textContent = shifted.toISOString().replace("T", " ").replace(/(\.000)?Z$/, "");
  element.title = date.toISOString();
}

/** Sets a form's `zone` to the offset at the typed date, which may be in another season. */
function setZone(form) {
  const zone = form.querySelector("input[name=zone]");
  if (!zone) return;
  const typed = form.querySelector("input[data-time]")?.value.trim() ?? "";
  const [, day, time] = typed.match(/^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d))?/) ?? [];
  const local = `${day}T${time ?? "00:00"}`;
  // A time that the clocks skip is moved forward, so its offset is that from before the change.
  const minutes = Math.round((Date.parse(`${local}Z`) - Date.parse(local)) / 60_000);
  zone.value = isUtc || Number.isNaN(minutes) ? zoneMinutes(new Date()) : minutes;
}

/** Shows a chart's values under the pointer. They come from its table, whose first row is the newest. */
function showReadout({ currentTarget: canvas, clientX }) {
  canvas.querySelector(".readout")?.remove();
  const table = canvas.closest(".chart").querySelector("table");
  const steps = canvas.querySelector("svg").viewBox.baseVal.width;
  const { right, width } = canvas.getBoundingClientRect();
  const index = Math.round(((right - clientX) / width) * steps);
  const row = table.tBodies[0].rows[index];
  if (!row) return;
  const label = (cell) => (cell.cellIndex > 0 ? `${table.rows[0].cells[cell.cellIndex].textContent}: ` : "");
  const readout = canvas.appendChild(document.createElement("div"));
  readout.className = index < steps / 2 ? "readout leftward" : "readout";
  readout.style.right = `${(100 * index) / steps}%`;
  readout.dataset.text = [...row.cells].map((cell) => label(cell) + cell.textContent).join("\n");
}

/** Prepares an element and everything in it. */
function enhance(root) {
  const each = (selector, action) => {
    if (root.matches(selector)) action(root);
    root.querySelectorAll(selector).forEach(action);
  };
  each("time[datetime]", showTime);
  each("form", setZone);
  each(".chart .canvas", (canvas) => { canvas.onpointermove = canvas.onpointerdown = showReadout; });
  each("[data-copy]", (button) => { button.hidden = !navigator.clipboard; });
}

/** Replaces the parts marked `data-refresh` with their current version. */
async function refresh() {
  const stale = document.querySelector("#stale");
  try {
    const options = { headers: { accept: "text/html" }, signal: AbortSignal.timeout(6 * REFRESH_MS) };
    const response = await fetch(location.href, options);
    if (response.redirected) return location.reload();
    if (!response.ok) throw new Error(response.statusText);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    for (const old of document.querySelectorAll("[data-refresh]")) {
      const current = page.getElementById(old.id);
      if (!current || isInUse(old)) continue;
      // Keep what the user has opened, and how far tables are scrolled.
      const details = current.querySelectorAll("details");
      old.querySelectorAll("details").forEach((it, index) => details[index]?.toggleAttribute("open", it.open));
      const scrolled = [...old.querySelectorAll(".scroll")].map((it) => [it.scrollLeft, it.scrollTop]);
      old.replaceWith(current);
      current.querySelectorAll(".scroll").forEach((it, index) => it.scrollTo(...(scrolled[index] ?? [0, 0])));
    }
    stale.hidden = true;
  } catch {
    stale.hidden = false;
  }
}

/** Whether the user is selecting text in `element`, or has moved there with the keyboard. */
function isInUse(element) {
  const selection = getSelection();
  return element.querySelector(":focus-visible") || (!selection.isCollapsed && element.contains(selection.anchorNode));
}

async function keepFresh() {
  while (document.querySelector("[data-refresh]")) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
    if (!document.hidden) await refresh();
  }
}

document.addEventListener("click", async ({ target }) => {
  const button = target.closest("[data-copy]");
  if (!button) return;
  const label = button.textContent;
  await navigator.clipboard.writeText(button.dataset.copy);
  if (label === "Copied") return;
  button.textContent = "Copied";
  setTimeout(() => { button.textContent = label; }, 2000);
});
for (const type of ["input", "submit"]) {
  document.addEventListener(type, ({ target }) => setZone(target.form ?? target));
}

document.addEventListener("click", ({ target }) => {
  for (const menu of document.querySelectorAll("details.menu[open]")) menu.open = menu.contains(target);
});
document.addEventListener("keydown", ({ key, target }) => {
  const menu = key === "Escape" && target.closest("details.menu[open]");
  if (!menu) return;
  menu.open = false;
  menu.querySelector("summary").focus();
});
// On a phone, the current tab may be beyond the edge.
for (const tab of document.querySelectorAll(".tabs [aria-current]")) {
  tab.parentElement.scrollLeft = tab.offsetLeft - (tab.parentElement.clientWidth - tab.clientWidth) / 2;
}

// A double click must not make a change twice.
let submittedAt = -Infinity;
document.addEventListener("submit", (submit) => {
  if (submit.target.method !== "post") return;
  if (submit.timeStamp - submittedAt < RESUBMIT_MS) submit.preventDefault();
  else submittedAt = submit.timeStamp;
});
addEventListener("pageshow", () => { submittedAt = -Infinity; });
// Nor must a reload: this turns it into a GET request.
if (document.querySelector("[data-once]")) history.replaceState(null, "");

const zoneChoice = document.querySelector("#zone");
zoneChoice.hidden = false;
zoneChoice.value = isUtc ? "utc" : "local";
zoneChoice.addEventListener("change", () => {
  isUtc = preference(ZONE_KEY, zoneChoice.value) === "utc";
  enhance(document.body);
});

enhance(document.body);
new MutationObserver((changes) => {
  const added = changes.flatMap((change) => [...change.addedNodes]);
  added.filter((node) => node instanceof Element).forEach(enhance);
}).observe(document.body, { childList: true, subtree: true });
keepFresh();
