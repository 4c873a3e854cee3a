// Chromium, and what the tests ask of every page.

import assert from "node:assert/strict";
import { join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { TIMEOUT_MS, until } from "./cluster.js";

/** Only the test's own cluster is to be reached. */
const FLAGS = [
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

export function launch() {
  return chromium.launch({ executablePath: process.env.CHROMIUM, args: FLAGS });
}

/**
 * A tab with a session of its own, which is closed after `test`. The test fails if a page throws, breaks its content
 * security policy, opens a dialog of the browser, or asks another server for anything.
 */
export async function openTab(test, browser, url, options = {}) {
  const viewport = { width: 1280, height: 800 };
  const context = await browser.newContext({ viewport, ignoreHTTPSErrors: true, ...options });
  context.setDefaultTimeout(TIMEOUT_MS);
  const faults = [];
  context.on("weberror", (error) => faults.push(error.error().stack));
  context.on("dialog", (dialog) => faults.push(`dialog: ${dialog.message()}`));
  context.on(
    "console",
    (message) => /Content.Security|Trusted/i.test(message.text()) && faults.push(message.text()),
  );
  context.on(
    "request",
    (request) => !/^(blob:)?https?:..localhost:/.test(request.url()) && faults.push(request.url()),
  );
  test.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  const page = await context.newPage();
  await page.goto(url);
  return page;
}

/** Waits until the page shows `text`. */
export function sees(page, text) {
  return page.getByRole("main").getByText(text).first().waitFor();
}

export function press(page, name) {
  return page
    .getByRole("button", { name, exact: typeof name === "string" })
    .first()
    .click();
}

export function follow(page, name) {
  return page
    .getByRole("link", { name, exact: typeof name === "string" })
    .first()
    .click();
}

/** Fills the fields of the open dialog by their labels, and presses its button. */
export async function submit(page, fields, action) {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    await dialog.getByLabel(label).fill(value);
  }
  await press(dialog, action);
}

/** The texts in a column of a table, all of one moment. */
export function column(page, table, number) {
  const read = (cells) => Array.from(document.querySelectorAll(cells), (cell) => cell.textContent);
  return page.evaluate(read, `section[aria-label="${table}"] td:nth-child(${number})`);
}

/** Fails if axe reports anything, or if the page is wider than its window. */
export async function assertAccessible(page) {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() =>
    globalThis.axe.run({ rules: { "target-size": { enabled: true } } }),
  );
  const found = violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
  assert.deepEqual(found, [], page.url());
  assert.ok(
    await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
    `too wide: ${page.url()}`,
  );
}

/** Saves a picture for the documentation, if `cargo xtask console --screenshots` runs the test. */
export async function screenshot(page, name) {
  if (process.env.SCREENSHOTS) {
    await page.screenshot({ path: join(process.env.SCREENSHOTS, `console-${name}.png`) });
  }
}

/** Waits until the page no longer shows `text`. */
export function loses(page, text) {
  return page.getByRole("main").getByText(text).first().waitFor({ state: "detached" });
}

/** Waits until a column of a table has exactly these texts. */
export function hasColumn(page, table, number, texts) {
  const isEqual = async () => {
    assert.deepEqual(await column(page, table, number), texts);
    return true;
  };
  return until(isEqual, `column ${number} of ${table}`);
}

/** Presses a button in a row of a table. The first row has the number 0. */
export function pressInRow(page, row, name) {
  return press(page.locator("tbody tr").nth(row), name);
}

export async function logIn(page, user, password = `${user}-password`) {
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}
