// Uploads files with progress; large ones as multipart uploads.

import { askWhenFree } from "./dialogs.js";
import { button, describe, showPanel, toast } from "./messages.js";
import { refresh } from "./page.js";
import { csrfHeader, post } from "./requests.js";

const PART_SIZE = 16 << 20;
const MAX_PARTS = 10000;
const ATTEMPTS = 4;
const DENIED = "You may not write here. Ask the bucket's owner or an operator for access.";

/** @typedef {{file: File, path: string}} Item */

/**
 * @param {string} xml
 * @param {string} name
 */
function element(xml, name) {
  if (!xml) return "";
  return new DOMParser().parseFromString(xml, "text/xml").querySelector(name)?.textContent ?? "";
}

/** @param {number} status 0 if no response has arrived. */
function isTransient(status) {
  return status === 0 || status === 429 || (status >= 500 && status !== 507);
}

/** @param {number} attempt */
function backOff(attempt) {
  return new Promise((resolve) => setTimeout(resolve, 1000 * attempt));
}

/**
 * Asks whether an object exists, and repeats that after a network or server error.
 * @param {URLSearchParams} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<string>} `exists`, `unknown` or empty.
 */
async function stateOf(query, signal) {
  for (let attempt = 1; ; attempt++) {
    signal?.throwIfAborted();
    try {
      return (await post(`exists?${query}`)).message;
    } catch (error) {
      const status = error instanceof Error ? Number(error.cause ?? 0) : 0;
      if (!isTransient(status) || attempt === ATTEMPTS) throw error;
    }
    await backOff(attempt);
  }
}

/**
 * Sends one S3 request, and repeats it after a network or server error.
 * @param {string} method
 * @param {string} url
 * @param {Blob} body
 * @param {AbortSignal | null} signal
 * @param {(sent: number) => void} [onProgress]
 */
async function send(method, url, body, signal, onProgress) {
  for (let attempt = 1; ; attempt++) {
    signal?.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    request.open(method, url);
    for (const [name, value] of Object.entries(csrfHeader)) request.setRequestHeader(name, value);
    request.upload.onprogress = (event) => onProgress?.(event.loaded);
    signal?.addEventListener("abort", abort);
    await new Promise((resolve) => {
      request.onloadend = resolve;
      request.send(body);
    });
    signal?.removeEventListener("abort", abort);
    const isXml = request.getResponseHeader("Content-Type")?.includes("xml");
    // A slow completion reports its error with the status 200.
    const message = isXml ? element(request.responseText, "Error > Message") : request.responseText;
    if (request.status >= 200 && request.status < 300 && !message) return request;
    if (/^access denied\.?$/i.test(message)) throw new Error(DENIED);
    if (!isTransient(request.status) || attempt === ATTEMPTS) throw new Error(message || "The connection was lost.");
    if (!signal?.aborted) await backOff(attempt);
  }
}

/**
 * @param {string} url
 * @param {File} file
 * @param {AbortSignal} signal
 * @param {(sent: number) => void} onProgress
 */
async function sendParts(url, file, signal, onProgress) {
  const created = await send("POST", `${url}&uploads`, new Blob([], { type: file.type }), signal);
  const upload = `${url}&upload=${encodeURIComponent(element(created.responseText, "UploadId"))}`;
  const size = Math.max(PART_SIZE, Math.ceil(file.size / MAX_PARTS));
  try {
    let parts = "";
    for (let number = 1, start = 0; start < file.size; number++, start += size) {
      const body = file.slice(start, start + size);
      const part = await send("PUT", `${upload}&part=${number}`, body, signal, (sent) => onProgress(start + sent));
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${part.getResponseHeader("ETag")}</ETag></Part>`;
    }
    await send("POST", upload, new Blob([`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`]), signal);
  } catch (error) {
    await send("DELETE", upload, new Blob(), null).catch(() => {});
    throw error;
  }
}

/**
 * Shows a progress bar with a cancel button.
 * @param {number} total
 * @param {AbortController} controller
 */
function showProgress(total, controller) {
  const label = document.createElement("p");
  const bar = Object.assign(document.createElement("progress"), { max: total || 1, value: 0, ariaLabel: "Upload progress" });
  const panel = showPanel(label, bar, button("Cancel", () => controller.abort()));
  panel.toggleAttribute("data-running");
  return { panel, label, bar };
}

/**
 * Uploads files one after the other, and asks once before it replaces existing objects.
 * @param {string} folder The query with the bucket and the prefix.
 * @param {Item[]} items
 */
export async function upload(folder, items) {
  const place = new URLSearchParams(folder);
  const controller = new AbortController();
  const { panel, label, bar } = showProgress(items.reduce((sum, { file }) => sum + file.size, 0), controller);
  const holdPage = (/** @type {Event} */ event) => event.preventDefault();
  addEventListener("beforeunload", holdPage);
  let [uploaded, done, failure] = [0, 0, ""];
  /** @type {boolean | undefined} */
  let replaces;
  try {
    for (const [index, { file, path }] of items.entries()) {
      label.textContent = `${index + 1} of ${items.length}: ${path}`;
      const query = new URLSearchParams({ bucket: place.get("bucket") ?? "", key: (place.get("prefix") ?? "") + path });
      const state = replaces ? "" : await stateOf(query, controller.signal);
      const exists = state !== "";
      const finding = state === "unknown" ? "may exist already; you may not check that" : "exists already";
      const consequence = `“${path}” ${finding}. Replace it and any others that exist? Without versioning, their content is lost. Cancel skips them.`;
      if (exists) replaces ??= await askWhenFree("Replace", consequence);
      if (!exists || replaces) {
        const onProgress = (/** @type {number} */ sent) => (bar.value = done + sent);
        if (file.size > PART_SIZE) await sendParts(`data?${query}`, file, controller.signal, onProgress);
        else await send("PUT", `data?${query}`, file, controller.signal, onProgress);
        uploaded++;
      }
      bar.value = done += file.size;
    }
  } catch (error) {
    failure = controller.signal.aborted ? " Cancelled." : ` Failed at ${label.textContent}. ${describe(error)}`;
  }
  removeEventListener("beforeunload", holdPage);
  panel.remove();
  await refresh();
  toast(`Uploaded ${uploaded} of ${items.length}.${failure}`, failure !== "");
}

/**
 * Stores the empty object that marks a folder.
 * @param {URLSearchParams} parent The bucket and the prefix.
 * @param {string} typed
 */
export async function createFolder(parent, typed) {
  const name = typed.trim().replace(/^\/|\/$/g, "");
  if (name.split("/").some((segment) => ["", ".", ".."].includes(segment))) {
    throw new Error("Invalid new_folder: enter a name such as reports or reports/2030.");
  }
  const bucket = parent.get("bucket") ?? "";
  const key = `${parent.get("prefix") ?? ""}${name}/`;
  const query = new URLSearchParams({ bucket, key });
  const state = await stateOf(query);
  if (state) throw new Error(state === "exists" ? "This folder exists already. Choose another name." : "You may not open a folder of this name.");
  await send("PUT", `data?${query}`, new Blob(), null);
  return { message: "Folder created.", details: null, location: `browse?${new URLSearchParams({ bucket, prefix: key })}` };
}

/**
 * The files below a dropped file or folder.
 * @param {FileSystemEntry} entry
 * @returns {Promise<Item[]>}
 */
async function filesOf(entry) {
  if (entry.isFile) {
    const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
    return [{ file, path: entry.fullPath.slice(1) }];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  const items = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (batch.length === 0) return items.flat();
    items.push(...(await Promise.all(batch.map(filesOf))));
  }
}

/** @param {DataTransfer} dropped */
export async function droppedFiles(dropped) {
  const entries = [...dropped.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  return (await Promise.all(entries.map(filesOf))).flat();
}
