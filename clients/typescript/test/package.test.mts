import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { BatchError, Client, Permanent, RetryAfter, TimeoutError } from "flin-client";

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");

test("import and require give the same classes", () => {
  const required = createRequire(import.meta.url)("flin-client");
  assert.deepEqual({ ...required }, { BatchError, Client, Permanent, RetryAfter, TimeoutError });
});

test("the manifest for git installations matches the package's manifest", () => {
  const own = JSON.parse(read("package.json"));
  const root = JSON.parse(read("../../package.json").replaceAll("./clients/typescript/", "./"));
  for (const field of [
    "name",
    "version",
    "license",
    "main",
    "types",
    "exports",
    "engines",
    "peerDependencies",
  ]) {
    assert.deepEqual(root[field], own[field], field);
  }
});

test("the licence matches the repository's licence", () => {
  assert.equal(read("LICENSE"), read("../../LICENSE"));
});
