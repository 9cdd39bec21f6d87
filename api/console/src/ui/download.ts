/** Saves data as a file. Characters that are unsafe in a file name become "_". */
export function download(parts: BlobPart[], name: string): void {
  // Never use a type that a browser would open as a page.
  const url = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  const link = document.createElement("a");
  link.href = url;
  link.download = name.replace(/[^\w.-]/g, "_");
  link.click();
  window.setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
