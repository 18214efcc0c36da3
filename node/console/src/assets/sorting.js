// Sorts the rows that a table shows by one of its columns.
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const collator = new Intl.Collator(undefined, { numeric: true });

/**
 * The chosen order of each table, by its label, so that it survives a refresh.
 * @type {Map<string, {column: number, sign: number}>}
 */
const orders = new Map();

/** @param {Element} table */
function labelOf(table) {
  return table.closest(".scroll")?.getAttribute("aria-label") ?? "";
}

/**
 * The value of a count or size; NaN for other text.
 * @param {string} text
 */
function amount(text) {
  const match = /^([\d,.]+)(?:\s(B|[KMGTP]iB)\b|$)/.exec(text);
  return match ? Number(match[1]?.replaceAll(",", "")) * 1024 ** UNITS.indexOf(match[2] ?? "B") : NaN;
}

/** @param {HTMLTableElement} table */
function sort(table) {
  const order = orders.get(labelOf(table));
  const body = table.tBodies[0];
  if (!order || !body) return;
  const text = (/** @type {HTMLTableRowElement} */ row) => row.cells[order.column]?.textContent?.trim() ?? "";
  const compare = (/** @type {string} */ one, /** @type {string} */ other) => amount(one) - amount(other) || collator.compare(one, other);
  body.append(...[...body.rows].sort((one, other) => order.sign * compare(text(one), text(other))));
  const direction = order.sign > 0 ? "ascending" : "descending";
  table.querySelectorAll("thead th").forEach((title, column) => (title.ariaSort = column === order.column ? direction : null));
}

/** @param {ParentNode} root Html that has just come from the server. */
export function prepareSorting(root) {
  for (const table of root.querySelectorAll("table")) {
    if (table.rows.length <= 2) continue;
    for (const title of table.querySelectorAll("thead th:not(:has(*))")) {
      title.replaceChildren(Object.assign(document.createElement("button"), { type: "button", className: "sort", textContent: title.textContent }));
    }
    sort(table);
  }
}

document.addEventListener("click", (event) => {
  const title = /** @type {Element} */ (event.target).closest("button.sort")?.closest("th");
  const table = title?.closest("table");
  if (!title || !table) return;
  orders.set(labelOf(table), { column: title.cellIndex, sign: title.ariaSort === "ascending" ? -1 : 1 });
  sort(table);
});
