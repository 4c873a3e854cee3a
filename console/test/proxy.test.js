// The console behind a proxy that terminates TLS and serves it under a path, as an Ingress does.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { request } from "node:http";
import { createServer } from "node:https";
import { test } from "node:test";
import { launch, logIn, openTab, press, sees, submit } from "./browser.js";
import { Cluster, until } from "./cluster.js";

const PATH = "/tools/flin/";

/** Starts a proxy for a loopback port, and returns the console's URL. */
async function startProxy(t, port) {
  const words = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout -".split(" ");
  const pem = execFileSync("openssl", words, { stdio: "pipe" });

  const proxy = createServer({ key: pem, cert: pem }, (incoming, outgoing) => {
    const headers = { ...incoming.headers, host: "demo.flin.svc", "x-forwarded-proto": "https" };
    const options = {
      host: "127.0.0.1",
      port,
      path: incoming.url.replace(PATH, "/"),
      method: incoming.method,
      headers,
    };
    const forwarded = request(options, (reply) =>
      reply.pipe(outgoing.writeHead(reply.statusCode, reply.headers)),
    );
    forwarded.on("error", () => outgoing.writeHead(502).end("<h1>Bad Gateway</h1>"));
    incoming.pipe(forwarded);
  });
  t.after(() => proxy.close());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return `https://localhost:${proxy.address().port}${PATH}`;
}

test("a user logs in and edits a key through the proxy, whose own errors make the page old", async (t) => {
  const cluster = await Cluster.start({ nodes: 1, partitions: 4 });
  t.after(() => cluster.stop());
  const { redis } = cluster;
  await redis.set("greeting", "hello");
  await until(() => redis.acl("SETUSER", "default", ">default-password"), "a password");
  const url = await startProxy(t, cluster.port(0) + 2);

  const browser = await launch();
  const page = await openTab(t, browser, `${url}#/key?name=greeting`);
  t.after(() => browser.close());
  await logIn(page, "default");
  await press(page, "Edit value");
  await submit(page, { Value: "goodbye" }, "Save");
  await page.locator(".card", { hasText: "goodbye" }).waitFor();
  assert.equal((await page.context().cookies())[0].secure, true);

  await cluster.kill(0, "SIGKILL", { password: "default-password" });
  await sees(page, "The request failed with status 502");
  await sees(page, /What you see is \d+ s old/);
});
