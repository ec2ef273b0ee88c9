// A page reads the topic `live` with nothing but EventSource, across restarts of the node, and prints the values:
// node event_source.js URL ALLOWED_PORT OTHER_PORT BROWSER
const assert = require("node:assert/strict");
const http = require("node:http");
const { chromium } = require("playwright-core");

const [url, allowed, other, executablePath] = process.argv.slice(2);

async function site(browser, port) {
  const server = http.createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<p>"));
  await new Promise((listening) => server.listen(port, "127.0.0.1", listening).unref());
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${port}/`);
  const state = await page.evaluate((url) => {
    const source = new EventSource(`${url}/topics/live/records`);
    window.values = [];
    source.onmessage = (event) => window.values.push(JSON.parse(event.data).value);
    return new Promise((told) => (source.onopen = source.onerror = (event) => told(event.type)));
  }, url);
  const post = (path, options) =>
    page.evaluate(([to, options]) => fetch(to, { method: "POST", ...options }).then(() => {}), [url + path, options]);
  const has = (count) => page.waitForFunction((count) => window.values.length >= count, count, { timeout: 60_000 });
  return { page, state, post, has };
}

async function main() {
  const browser = await chromium.launch({ executablePath });
  try {
    const [own, foreign] = [await site(browser, allowed), await site(browser, other)];
    assert.deepEqual([own.state, foreign.state], ["open", "error"]);
    await foreign.post("/topics/live", { body: "foreign", mode: "no-cors" }).catch(() => {});
    // With this type, the browser requests permission first.
    await own.post("/topics/live/partitions/0", { body: "1", headers: { "Content-Type": "application/x-ndjson" } });
    await own.post("/topics/live/partitions/1", { body: "2" });
    await own.has(2);
    await own.post("/topics/restart", { body: "now" }).catch(() => {});
    await own.has(4);
    await own.post("/topics/live", { body: "5" });
    await own.has(5);
    console.log(JSON.stringify(await own.page.evaluate(() => window.values.sort())));
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
