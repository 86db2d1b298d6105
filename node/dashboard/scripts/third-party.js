// Copies the libraries that browsers load from node_modules to web/third-party. With --check it only compares.
import fs from "node:fs";

const TARGET = "web/third-party";
const ICONS = `activity archive arrow-right bell box boxes check chevron-right circle-check circle-dashed circle-pause circle-x
  cloud-upload copy database folder git-commit-horizontal info layout-dashboard loader-circle lock log-out menu minus monitor moon
  play plus power power-off rotate-cw scaling scroll-text search server shield-check camera sun terminal triangle-exclamation-point undo-2
  wifi-off x arrow-down-to-line clock`.split(/\s+/);

const read = (path) => fs.readFileSync(`node_modules/${path}`);

// A bare module name would need an import map, which is an inline script.
const script = (path) =>
  String(read(path))
    .replace('from"preact"', 'from"./preact.js"')
    .replace(/^\/\/# sourceMappingURL=.*\n?/m, "");

function icons() {
  const all = JSON.parse(read("lucide-static/icon-nodes.json"));
  const lines = ICONS.toSorted().map((name) => {
    if (!all[name]) throw new Error(`lucide-static has no icon ${name}`);
    return `"${name}":${JSON.stringify(all[name])},\n`;
  });
  return `export default {\n${lines.join("")}};\n`;
}

function licences() {
  const { packages } = JSON.parse(fs.readFileSync("package-lock.json"));
  return Object.entries(packages)
    .filter(([path, { dev }]) => path && !dev)
    .map(([path, { version }]) => `== ${path.replace("node_modules/", "")} ${version}\n\n${fs.readFileSync(`${path}/LICENSE`)}`)
    .join("\n");
}

const files = {
  "LICENSES.txt": licences(),
  "dagre.js": script("@dagrejs/dagre/dist/dagre.esm.js"),
  "dagre.d.ts": 'export * from "@dagrejs/dagre";\n',
  "hooks.js": script("preact/hooks/dist/hooks.mjs"),
  "hooks.d.ts": 'export * from "preact/hooks";\n',
  "htm.js": script("htm/dist/htm.mjs"),
  "htm.d.ts": 'export { default } from "htm";\n',
  "icons.js": icons(),
  "icons.d.ts": `export default icons;\ndeclare const icons: Record<"${ICONS.toSorted().join('" | "')}", [string, object][]>;\n`,
  "inter.woff2": read("@fontsource-variable/inter/files/inter-latin-wght-normal.woff2"),
  "preact.js": script("preact/dist/preact.mjs"),
  "preact.d.ts": 'export * from "preact";\n',
  "uplot.css": read("uplot/dist/uPlot.min.css"),
  "uplot.js": `${script("uplot/dist/uPlot.iife.min.js")}export default uPlot;\n`, // its ES module is not minified
  "uplot.d.ts": 'export { default } from "uplot";\n',
};

if (process.argv.includes("--check")) {
  const present = fs.readdirSync(TARGET);
  const equal = (name) =>
    name in files && present.includes(name) && fs.readFileSync(`${TARGET}/${name}`).equals(Buffer.from(files[name]));
  const wrong = [...new Set([...present, ...Object.keys(files)])].filter((name) => !equal(name));
  if (wrong.length > 0) {
    console.error(`${TARGET} differs from the packages of package-lock.json: ${wrong.join(", ")}. Run make dashboard-libs.`);
    process.exitCode = 1;
  }
} else {
  fs.rmSync(TARGET, { recursive: true, force: true });
  fs.mkdirSync(TARGET);
  for (const [name, content] of Object.entries(files)) fs.writeFileSync(`${TARGET}/${name}`, content);
}
