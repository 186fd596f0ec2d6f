/** Decodes a network file in UTF-8 or marked UTF-16. Anything else is refused, because the editor would store it damaged. */
export function decode(name: string, bytes: ArrayBuffer): string {
  const [first] = new Uint8Array(bytes);
  const encoding = first === 0xff ? "UTF-16LE" : first === 0xfe ? "UTF-16BE" : "UTF-8";
  const lines = new TextDecoder(encoding).decode(bytes).split(/\r\n?|\n/);
  const damaged = lines.findIndex((line) => /[\0\ufffd]/.test(line)) + 1;
  if (damaged) throw new Error(`cannot open ${name}: line ${damaged}: invalid ${encoding}. Save the file as UTF-8.`);
  return lines.join("\n");
}
