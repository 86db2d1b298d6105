// Generates the API's types for tsc from its OpenAPI description.
import fs from "node:fs";
import generate, { astToString } from "openapi-typescript";
import { LISTS } from "../web/lib/decode.js";

const description = JSON.parse(fs.readFileSync("../../node/server/openapi.json"), (key, schema) => {
  if (schema?.type === "array" && LISTS.has(key)) return { ...schema, nullable: false };
  // Closed sets, so that a comparison with a misspelt value fails.
  return schema?.["x-extensible-enum"] ? { ...schema, enum: schema["x-extensible-enum"] } : schema;
});
fs.mkdirSync("node_modules/.cache", { recursive: true });
fs.writeFileSync("node_modules/.cache/api.d.ts", astToString(await generate(description)));
