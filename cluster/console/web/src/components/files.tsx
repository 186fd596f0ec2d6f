// Opening and saving files.
import { type Query, send } from "../api";
import { Button } from "./Action";

/** The largest request that the API accepts. */
const FILE_MIB_MAX = 8;

export function save(name: string, content: Blob) {
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(content), download: name });
  link.click();
  URL.revokeObjectURL(link.href);
}

/** Asks for a file and reads it. Returns nothing if the user cancels. */
export async function chooseFile() {
  const input = Object.assign(document.createElement("input"), { type: "file" });
  await new Promise((done) => Object.assign(input, { onchange: done, oncancel: done }).click());
  const file = input.files?.[0];
  if (file && file.size > FILE_MIB_MAX << 20)
    throw new Error(`cannot open ${file.name}: it exceeds ${FILE_MIB_MAX} MiB`);
  return file && { name: file.name, bytes: await file.arrayBuffer() };
}

/** Not a link, which could not carry a bearer token. */
export function ExportButton({ path, query }: { path: string; query?: Query }) {
  return <Button verb="Export CSV" work={async () => save(path, await (await send("GET", path, { query })).blob())} />;
}
