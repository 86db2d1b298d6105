// For development: stands before `isonomia ui`, and serves the files of web/ from disk instead of the embedded ones.
import fs from "node:fs";
import http from "node:http";
import { extname } from "node:path";
import { pipeline } from "node:stream";

const TYPES = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml" };

if (!URL.canParse(process.argv[2])) {
  console.error("usage: node scripts/serve.js URL, with the URL that isonomia ui has printed");
  process.exit(2);
}
const ui = new URL(process.argv[2]);
const policy = (await fetch(ui)).headers.get("Content-Security-Policy");

function proxy(request, response) {
  const { url: path, method, headers } = request;
  const forwarded = http.request(ui, { path, method, headers }, (answer) => {
    response.writeHead(answer.statusCode, answer.headers).flushHeaders();
    pipeline(answer, response, () => {});
  });
  request.pipe(forwarded).on("error", () => response.destroy());
}

function file(request, response) {
  const path = new URL(request.url, ui).pathname.replace(/\/$/, "/index.html");
  fs.readFile(`${import.meta.dirname}/../web${path}`, (error, content) => {
    response
      .writeHead(error ? 404 : 200, { "Content-Type": TYPES[extname(path)] ?? "text/plain", "Content-Security-Policy": policy })
      .end(content);
  });
}

const server = http.createServer((request, response) => (request.url.startsWith("/v1/") ? proxy : file)(request, response));
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}/${ui.hash}`));
