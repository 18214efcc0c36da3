// The behaviour of form fields: dependent fields, rows of pairs, and errors shown in place.

/** @param {ParentNode} root */
export function showDependentFields(root) {
  for (const group of root.querySelectorAll("fieldset")) {
    if (!group.dataset.when || !group.form) continue;
    const value = String(new FormData(group.form).get(group.dataset.when) ?? "");
    group.disabled = !(group.dataset.is ?? "").split(" ").includes(value);
    group.hidden = group.disabled;
  }
}

/** @param {HTMLFormElement} form */
export function clearError(form) {
  const place = form.querySelector(".error");
  place?.replaceChildren();
  if (place) form.querySelector("[data-error-place]")?.replaceWith(place);
  for (const field of form.querySelectorAll("[aria-invalid]")) {
    field.ariaInvalid = null;
    field.ariaDescribedByElements = null;
  }
}

/**
 * Moves the caret to the position that a message names.
 * @param {HTMLTextAreaElement} editor
 * @param {string} message
 */
function pointAt(editor, message) {
  const position = /line (\d+),? column (\d+)/i.exec(message);
  if (!position) return;
  const linesBefore = editor.value.split("\n").slice(0, Number(position[1]) - 1);
  const offset = linesBefore.reduce((sum, line) => sum + line.length + 1, Math.max(0, Number(position[2]) - 1));
  editor.setSelectionRange(offset, offset);
  editor.ariaInvalid = "true";
  editor.focus();
}

/**
 * Marks and focuses a field or a group of checkboxes, and moves the form's error below it.
 * @param {HTMLElement} field
 * @param {Element} place
 * @param {string} reason
 */
function markField(field, place, reason) {
  const label = field.closest(".choices") ?? field.closest("label") ?? field;
  const title = [...label.childNodes].find((node) => node.textContent?.trim());
  place.textContent = `${title?.textContent}:${reason}`;
  // `clearError` puts the error back here.
  const marker = Object.assign(document.createElement("span"), { hidden: true });
  marker.dataset.errorPlace = "";
  place.replaceWith(marker);
  (label.closest(".pair, .row, fieldset:not(.fields)") ?? label).after(place);
  for (let fold = field.closest("details"); fold; fold = fold.parentElement?.closest("details") ?? null) fold.open = true;
  const control = field.querySelector("input") ?? field;
  control.ariaInvalid = "true";
  control.ariaDescribedByElements = [place];
  control.focus();
}

/**
 * Shows an error in a form. "Invalid NAME:" at its start marks that field, and is replaced with the field's label.
 * @param {HTMLFormElement} form
 * @param {string} message
 * @returns {boolean} Whether the form has a visible place for errors.
 */
export function showError(form, message) {
  const place = form.querySelector(".error");
  if (!place || !form.isConnected || form.closest("dialog:not([open])")) return false;
  clearError(form);
  const [start, name] = /^Invalid ([\w.-]+):/.exec(message) ?? ["", ""];
  const field = [...form.querySelectorAll(`label [name="${name}"], fieldset[name="${name}"]`)].find((named) => !named.closest("[hidden]"));
  place.textContent = message;
  // A refresh keeps an edited form, and so its error.
  form.setAttribute("data-edited", "");
  if (field instanceof HTMLElement) markField(field, place, message.slice(start.length));
  const editor = form.querySelector("textarea");
  if (editor) pointAt(editor, message);
  place.scrollIntoView({ block: "nearest" });
  return true;
}

/** @param {HTMLButtonElement} button */
function addPair(button) {
  const row = button.form?.querySelector(".pair[hidden]");
  if (!row) return;
  button.parentElement?.before(row);
  row.removeAttribute("hidden");
  row.querySelector("input")?.focus();
}

/** @param {HTMLButtonElement} button */
function removePair(button) {
  const row = /** @type {HTMLElement} */ (button.closest(".pair"));
  for (const input of row.querySelectorAll("input")) input.value = "";
  row.hidden = true;
  /** @type {HTMLElement | null} */ (button.form?.querySelector("[data-adds]"))?.focus();
}

document.addEventListener("click", (event) => {
  const button = /** @type {Element} */ (event.target).closest("button");
  if (button?.matches("[data-adds]")) addPair(button);
  if (button?.matches("[data-removes]")) removePair(button);
});

// A preview describes the values that it was made from.
document.addEventListener("input", (event) => {
  /** @type {Element} */ (event.target).closest("form")?.querySelector(".result")?.replaceChildren();
});

document.addEventListener("change", () => showDependentFields(document));
