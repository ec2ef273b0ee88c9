// The pages explain the incidents of test_incidents.py: node console_events.js URL PASSWORD BROWSER
const assert = require("node:assert/strict");
const { inBrowser, inspect, text } = require("./browser");

const [url, password, executablePath] = process.argv.slice(2);

inBrowser(executablePath, url, async (logIn) => {
  const viewer = await logIn("watcher", password);
  viewer.setDefaultTimeout(60_000);
  for (const [name, path, ...texts] of [
    ["alerts", "/", "Group shop.slow keeps rebalancing", "has a hanging transaction", "has no forecast until"],
    ["rebalances", "/groups/shop.slow", "Rebalances", "Lower max.poll.records"],
    ["expired", "/groups/shop.b", "have expired"],
    ["refusals", "/topics/shop.a?tab=events", "has asked for offset 2"],
    ["clients", "/clients", "has left a transaction open"],
    ["unread", "/search?topics=shop.*&q=order-17", "Records are missing: shop.a"],
  ]) {
    await viewer.goto(path);
    for (const wanted of texts) await text(viewer, wanted);
    await inspect(viewer, name);
  }
  const page = await logIn("app", password);
  await page.getByRole("link", { name: "Search records" }).click();
  await page.getByLabel("Topics").fill("shop.a, shop.b*");
  await page.getByLabel("Search records").fill("order-17");
  await page.keyboard.press("Enter");
  await text(page, "30 records");
  const found = await page.locator("tbody a").allTextContents();
  assert.deepEqual([found[0], found.at(-1)], ["shop.b 0:19", "shop.a 0:10"]);
  await inspect(page, "search");
});
