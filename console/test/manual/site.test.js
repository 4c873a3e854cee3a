// The site of the manual, which `cargo xtask docs` has built in the folder SITE.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { after, before, test } from "node:test";
import { follow, launch, openTab, sees } from "../browser.js";

const DOCS = join(import.meta.dirname, "../../../docs");
const TYPES = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml" };
const PHONE = { viewport: { width: 375, height: 740 }, hasTouch: true };
/** The site has to work below any path. */
const PREFIX = "/manual/";

const links = (text) => Array.from(text.matchAll(/\]\(([^)]+)\)/g), ([, link]) => link);
const onSite = (link) => link.replace("README.md", "index.md").replace(".md", ".html");
const PAGES = links(readFileSync(join(DOCS, "SUMMARY.md"), "utf8")).map(onSite);

let browser;
let site;
const server = createServer(async (request, response) => {
  const path = new URL(request.url, site).pathname;
  const file = join(process.env.SITE, path.slice(PREFIX.length));
  const body = path.startsWith(PREFIX) && (await readFile(file).catch(() => null));
  response.writeHead(body ? 200 : 404, { "content-type": TYPES[extname(path)] ?? "text/plain" });
  response.end(body || "");
});

before(async () => {
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  site = `http://localhost:${server.address().port}${PREFIX}`;
  browser = await launch();
});

after(async () => {
  await browser?.close();
  server.close();
});

function screenshot(page, name) {
  return page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), animations: "disabled" });
}

test("the first page leads to the quick start", async (t) => {
  const page = await openTab(t, browser, `${site}index.html`);
  await screenshot(page, "first-page");
  await follow(page, "Quick start");
  await sees(page, "cargo xtask dev");
  await screenshot(page, "quick-start");
});

test("the search finds a page by what the reader wants to do", async (t) => {
  const page = await openTab(t, browser, `${site}index.html`);
  await page.getByRole("button", { name: /search/i }).click();
  await page.getByRole("searchbox").pressSequentially("restore point in time");
  const result = page.locator('#mdbook-searchresults a[href*="start/restore.html"]').first();
  await result.waitFor();
  await screenshot(page, "search");
  await result.click();
  await page.waitForURL(/start\/restore\.html/);
});

test("every link, anchor and picture of the site exists", async (t) => {
  const page = await openTab(t, browser, `${site}index.html`);
  const { count, broken } = await page.evaluate(
    async ([site, pages]) => {
      const documents = new Map();
      const load = async (url) => {
        if (!documents.has(url)) {
          const response = await fetch(url);
          const text = await response.text();
          documents.set(url, response.ok && new DOMParser().parseFromString(text, "text/html"));
        }
        return documents.get(url);
      };
      const found = { count: 0, broken: [] };
      for (const name of pages) {
        for (const element of (await load(site + name)).querySelectorAll("main a[href], main img")) {
          const url = new URL(element.getAttribute("href") ?? element.getAttribute("src"), site + name);
          if (url.origin !== location.origin) continue;
          const target = await load(url.origin + url.pathname);
          found.count += 1;
          if (!target || (url.hash && !target.getElementById(url.hash.slice(1)))) {
            found.broken.push(`${name}: ${url}`);
          }
        }
      }
      return found;
    },
    [site, PAGES],
  );
  assert.deepEqual(broken, []);
  assert.ok(count > PAGES.length, `only ${count} links`);
});

test("on a phone the menu leads to a page", async (t) => {
  const page = await openTab(t, browser, `${site}index.html`, PHONE);
  await screenshot(page, "phone-first-page");
  await page.locator("#mdbook-sidebar-toggle").click();
  const link = page.locator("#mdbook-sidebar").getByRole("link", { name: "Sizing" });
  await link.waitFor();
  await screenshot(page, "phone-menu");
  await link.click();
  await page.getByRole("heading", { name: "Sizing", level: 1 }).waitFor();
  await screenshot(page, "phone-sizing");
});

test("on a phone no page is wider than the screen", async (t) => {
  const page = await openTab(t, browser, `${site}index.html`, PHONE);
  const tooWide = [];
  for (const name of PAGES) {
    await page.goto(site + name);
    // Tables and blocks of code scroll by themselves, so they do not count.
    const fits = await page.getByRole("main").evaluate((main) => {
      return main.scrollWidth <= main.clientWidth && main.getBoundingClientRect().right <= innerWidth;
    });
    if (!fits) tooWide.push(name);
  }
  assert.deepEqual(tooWide, []);
});
