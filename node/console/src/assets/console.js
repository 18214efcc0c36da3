// Posts forms, and starts the other scripts. All markup comes from the server.

import { ask, showResult } from "./dialogs.js";
import { finishWork, forgetWork, showUnfinishedWork } from "./folders.js";
import { clearError, showError } from "./forms.js";
import { clearSelection, selectedFields, selectionLink } from "./listing.js";
import { describe, showCarriedMessages, toast } from "./messages.js";
import { keepRefreshing, leave, prepare, refresh } from "./page.js";
import { post } from "./requests.js";
import { continueSteps } from "./steps.js";
import { createFolder, droppedFiles, upload } from "./upload.js";

/** @typedef {import("./requests.js").Done} Done */

/**
 * @param {string} selector
 * @param {ParentNode} [root]
 */
function find(selector, root = document) {
  return /** @type {HTMLElement} */ (root.querySelector(selector));
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} button
 * @returns {Promise<Done | null>} Null if the action has stopped before its end.
 */
async function send(form, button) {
  // A field named `action` would shadow `form.action`.
  const target = button.dataset.previews ?? button.getAttribute("formaction") ?? form.getAttribute("action") ?? "";
  const data = new FormData(form, button.dataset.previews ? null : button);
  if (data.has("new_folder")) return createFolder(new URL(target, location.href).searchParams, String(data.get("new_folder")));
  const fields = [...data].map(([name, value]) => [name, String(value)]);
  const selected = form.closest(".selection") ? selectedFields() : [];
  fields.push(...selected);
  const done = await post(target, fields);
  forgetWork(target);
  if (selected.length > 0 || done.next) form.closest("dialog")?.close();
  clearSelection(selected);
  return done.next ? finishWork({ title: button.textContent ?? "", target, fields, done }) : done;
}

/** @param {Done} done */
async function report(done) {
  if (done.details) showResult(done.details, prepare);
  // Leaving would end an upload or other work of this page.
  if (done.location && !find("[data-running]")) return leave(done.location, done.message);
  await refresh();
  if (done.message) toast(done.message);
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement} button
 */
async function submit(form, button) {
  if (form.dataset.confirm && !(await ask(button.textContent ?? "", form.dataset.confirm))) return;
  button.ariaBusy = "true";
  clearError(form);
  // A request cannot be taken back, so the button must not promise that.
  const cancel = button.dataset.previews ? null : form.querySelector("[data-closes]");
  cancel?.replaceChildren("Close");
  try {
    const done = await send(form, button);
    if (!done) return;
    if (button.dataset.previews) {
      find(".result", form).innerHTML = done.details ?? "";
      prepare(form);
      return find(".result", form).scrollIntoView({ block: "nearest" });
    }
    const steps = form.closest("[data-steps]");
    if (steps instanceof HTMLElement) {
      steps.innerHTML = done.details ?? "";
      prepare(steps);
      return continueSteps(steps);
    }
    delete form.dataset.edited;
    form.closest("dialog")?.close();
    await report(done);
  } catch (error) {
    if (!showError(form, describe(error))) {
      // The action may have been done in part.
      await refresh();
      toast(describe(error), true);
    } else if (form.closest("dialog")) void refresh();
  } finally {
    button.ariaBusy = null;
    cancel?.replaceChildren("Cancel");
  }
}

document.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  if (form.getAttribute("method") !== "post" || form.getAttribute("action")?.startsWith("login")) return;
  event.preventDefault();
  const button = event.submitter ?? find("button:not([type=button])", form);
  if (!button.ariaBusy) void submit(form, button);
});

/** @param {HTMLElement} button */
function copy(button) {
  const source = find("input, pre", button.parentNode ?? button);
  if (source instanceof HTMLInputElement) source.select();
  else getSelection()?.selectAllChildren(source);
  // Unlike navigator.clipboard, this also works over plain HTTP.
  if (document.execCommand("copy")) button.textContent = "Copied";
}

/** @param {string} folder */
function downloadSelected(folder) {
  try {
    location.assign(selectionLink(folder));
  } catch (error) {
    toast(describe(error), true);
  }
}

document.addEventListener("click", (event) => {
  const button = /** @type {Element} */ (event.target).closest("button");
  if (button?.matches("[data-copies]")) copy(button);
  if (button?.dataset.downloads) downloadSelected(button.dataset.downloads);
  if (button?.dataset.previews && !button.ariaBusy && button.form?.reportValidity()) void submit(button.form, button);
});

document.addEventListener("change", (event) => {
  const input = /** @type {HTMLInputElement} */ (event.target);
  if (input.type !== "file") return;
  const files = [...(input.files ?? [])].map((file) => ({ file, path: file.webkitRelativePath || file.name }));
  input.value = "";
  void upload(find("[data-upload]").dataset.upload ?? "", files);
});

for (const type of /** @type {const} */ (["dragover", "drop"])) {
  document.addEventListener(type, async (event) => {
    const area = /** @type {Element} */ (event.target).closest?.("[data-upload]");
    if (!(area instanceof HTMLElement) || !event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    if (type === "drop") await upload(area.dataset.upload ?? "", await droppedFiles(event.dataTransfer));
  });
}

document.addEventListener("input", (event) => {
  /** @type {Element} */ (event.target).closest(".filters, form.fields, dialog > form")?.setAttribute("data-edited", "");
});

prepare(document);
// A form that is sent with GET comes back with its error in it.
for (const form of document.forms) {
  const message = form.querySelector(".error")?.textContent;
  if (message?.startsWith("Invalid ")) showError(form, message);
}
showCarriedMessages();
showUnfinishedWork(location.pathname.endsWith("/login"));
if (find("main[data-live]")) void keepRefreshing();
