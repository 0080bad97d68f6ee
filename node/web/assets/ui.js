// Copy buttons, repeated forms and the search shortcut. Every page works without this script.

async function copy(text) {
  if (navigator.clipboard) {
    return navigator.clipboard.writeText(text);
  }
  // The Clipboard API is unavailable over plain HTTP.
  const field = Object.assign(document.createElement("textarea"), { value: text, className: "hidden" });
  document.body.append(field);
  field.select();
  const copied = document.execCommand("copy");
  field.remove();
  if (!copied) throw new Error("copy refused");
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest("[data-copy]");
  if (!button) return;
  const status = document.getElementById("status");
  status.textContent = await copy(button.dataset.copy).then(
    () => "Copied to the clipboard",
    () => "The browser blocked access to the clipboard",
  );
  button.focus();
  clearTimeout(status.timer);
  status.timer = setTimeout(() => (status.textContent = ""), 2500);
});

// A second request would replace the response to the first, which has the details of the result.
document.addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("button")?.form?.method === "post") event.preventDefault();
});

// Back can show a page from memory. Submitting its form again is a new request, not a duplicate.
addEventListener("pageshow", (event) => {
  if (!event.persisted) return;
  for (const nonce of document.getElementsByName("nonce")) {
    nonce.value = `${nonce.value.split(".")[0]}.${crypto.getRandomValues(new Uint32Array(4)).join("")}`;
  }
});

document.addEventListener("keydown", (event) => {
  const search = document.getElementById("search");
  const isTyping = event.target.closest("input, textarea, select");
  if (search && event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    search.focus();
    search.select();
  }
});
