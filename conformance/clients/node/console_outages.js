// Keeps the pages of the console open while things break: node console_outages.js URL PASSWORD REGISTRY_PORT BROWSER
// A line that begins with ">" asks checks/console_outages.py to do something, which then sends a line back.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { inBrowser, inspect } = require("./browser");

const [url, password, registryPort, executablePath] = process.argv.slice(2);
const SECONDS_MAX = 15;

/** What each page says while all is well. None has a problem then. */
const PAGES = {
  "/": /All brokers and partitions are available/,
  "/topics": /lonely\s+available.*orders\s+available/s,
  "/topics/lonely": /about 2 records.*second/s,
  "/topics/orders?live=1": /Waiting for new records/,
  "/topics/lonely?tab=usage": /Readers and writers\s+since.*Last read: none known.*customer/s,
  "/topics/lonely?tab=partitions": /about 2 records/,
  "/groups": /billing.*\b2\b/s,
  "/groups/billing": /2 records behind/,
  "/schemas": /no (schema|subject)/i,
  "/clients": /Software/,
  "/moves": /No partition is moving/,
  "/jobs": /No job is open/,
  "/transactions": /No transaction hangs.*No coordinator knows an open transaction/s,
  "/changes": /created the topic lonely/,
  "/access": /SCRAM-SHA-512/,
  "/settings": /broker 1, 2, 3/,
};

async function ask(line) {
  console.log(`> ${line}`);
  await once(process.stdin, "data");
}

const textOf = (page) => page.locator("main").innerText();

/** Each page must pass its test within the time. */
async function awaitAll(what, pages, passes) {
  const begun = Date.now();
  const watch = async ([place, page]) => {
    while (!(await passes(page, place))) {
      if (Date.now() - begun > SECONDS_MAX * 1000) return `${what}: ${place} says: ${await textOf(page)}`;
      await sleep(500);
    }
  };
  const failures = (await Promise.all(Object.entries(pages).map(watch))).filter(Boolean);
  console.log(`${what}: ${((Date.now() - begun) / 1000).toFixed(1)} s`);
  assert(!failures.length, failures.join("\n\n"));
}

const isWell = async (page, place) => PAGES[place].test(await textOf(page)) && !(await page.locator(".problem").count());

/** `expected` has a pattern for some pages, and one for all others. */
function says(expected) {
  return async (page, place) => (expected[place] ?? expected.others).test(await textOf(page));
}

const WITHOUT_3 = {
  others: /Broker 3 does not respond/,
  "/": /unavailable.*lonely-0/s,
  "/topics": /Broker 3.*lonely\s+(1 partition without a leader|unknown)/s,
  "/topics/lonely": /Broker 3.*number of records unknown.*leader (for|of) partition 0/s,
  "/topics/lonely?tab=usage": /Broker 3 does not respond, so its readers/,
  "/groups": /Broker 3.*(unknown|may be missing)/s,
  "/groups/billing": /Broker 3.*(lag unknown|old data)/s,
};
const WITHOUT_2_AND_3 = {
  others: /Brokers 2 and 3 do not respond/,
  "/": /unavailable|unknown/,
  "/topics": /Brokers 2 and 3.*lonely\s+(1 partition without a leader|unknown)/s,
  "/groups/billing": /^(?!.*no commit).*(unknown|old data)/s,
  "/jobs": /^(?!.*queryKalda).*Brokers 2 and 3/s,
};

async function outages(pages) {
  for (const [damage, repair, expected] of [
    ["kill 3", "start 3", WITHOUT_3],
    ["freeze 3", "thaw 3", WITHOUT_3],
    ["kill 2 3", "start 2 3", WITHOUT_2_AND_3],
    ["freeze 2 3", "thaw 2 3", { ...WITHOUT_2_AND_3, "/groups": /^(?!.*[Bb]rokers? 1\b).*Brokers 2 and 3/s }],
    ["freeze 1", "thaw 1", { others: /old data, from [\d.]+ s ago/ }],
  ]) {
    await ask(damage);
    await awaitAll(damage, pages, says(expected));
    if (damage === "kill 3") for (const place of ["/", "/topics"]) await inspect(pages[place], `outage${place.replace("/", "-")}`);
    await ask(repair);
    await awaitAll(repair, pages, isWell);
  }
}

async function withoutRegistry(page) {
  await page.goto("/topics/typed");
  await awaitAll("no registry", { page }, says({ others: /not decoded, because its schema is not available/ }));
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByLabel("Download as JSON").click()]);
  const [record] = JSON.parse(Buffer.concat(await (await download.createReadStream()).toArray()));
  assert.match(record.value.reason, /schema is not available/);
  const registry = http.createServer((_, response) => response.end(JSON.stringify({ schema: '"string"' })));
  await once(registry.listen(Number(registryPort), "127.0.0.1"), "listening");
  await awaitAll("registry", { page }, async () => /"decoded"/.test(await textOf(page)) && !(await page.locator(".problem").count()));
}

async function withoutTopic(pages) {
  const own = Object.fromEntries(Object.entries(pages).filter(([place]) => place.startsWith("/topics/lonely")));
  const page = own["/topics/lonely"];
  await page.getByRole("button", { name: "Produce a record" }).click();
  await page.getByLabel("Key", { exact: true }).fill("typed");
  await ask("kalda topic delete lonely");
  await awaitAll("deleted", own, says({ others: /There is no topic lonely/ }));
  await ask("kalda topic create lonely");
  await awaitAll("created", own, says({ others: /about 0 records/ }));
  assert.equal(await page.getByLabel("Key", { exact: true }).inputValue(), "typed");
}

inBrowser(executablePath, url, async (logIn) => {
  const pages = {};
  // Each has a session of its own, because the tabs of one share six connections.
  for (const [number, place] of Object.keys(PAGES).entries()) {
    const page = (pages[place] = await logIn("root", password));
    await page.goto(place);
    await awaitAll(place, { [place]: page }, isWell);
    if (process.env.SCREENSHOTS) await inspect(page, `page-${number}`);
  }
  await outages(pages);
  await withoutRegistry(pages["/settings"]);
  await withoutTopic(pages);
});
