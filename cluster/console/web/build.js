// Bundles the page into built/, which the binary embeds. With --check, fails if built/ is out of date.
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { build } from "esbuild";

// The forms suggest the options that the manual lists.
const manual = readFileSync("../../../docs/reference/options.md", "utf8");
const options = [...manual.matchAll(/^\| (\d+) \| `(\w+)`/gm)].map(([, code, name]) => ({ name, code: +code }));

const { outputFiles, metafile } = await build({
  entryPoints: { console: "src/main.tsx" },
  outdir: "built",
  define: { STANDARD_OPTIONS: JSON.stringify(options) },
  bundle: true,
  minify: true,
  lineLimit: 500,
  target: ["chrome123", "firefox128", "safari17.5"],
  legalComments: "none",
  banner: { js: "/* The licenses of the packages in this file are in licenses.txt. */" },
  metafile: true,
  write: false,
});

const dirs = Object.keys(metafile.inputs).map((path) => path.match(/^.*node_modules\/(@[^/]+\/)?[^/]+/)?.[0]);
const licenses = [...new Set(dirs.filter(Boolean))].sort().map((dir) => {
  const { name, version, license } = JSON.parse(readFileSync(`${dir}/package.json`, "utf8"));
  if (license !== "MIT") throw new Error(`${name} is licensed under ${license}; check that it can be bundled`);
  const file = readdirSync(dir).find((file) => /^license/i.test(file));
  return `${name} ${version}\n\n${readFileSync(`${dir}/${file}`, "utf8").trim()}\n`;
});

const files = outputFiles.map(({ path, text }) => [`built/${basename(path)}`, text]);
for (const [path, text] of [...files, ["built/licenses.txt", licenses.join("\n-----\n\n")]]) {
  // Skip unchanged files, so that cargo does not rebuild.
  if (existsSync(path) && readFileSync(path, "utf8") === text) continue;
  if (process.argv.includes("--check")) throw new Error(`${path} is out of date: run \`make console\`, and commit it`);
  writeFileSync(path, text);
}
