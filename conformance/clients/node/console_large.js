// The web console of a node with 5,000 topics, to which this adds 3,000 groups:
// node console_large.js URL BOOTSTRAP PASSWORD BROWSER
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Kafka } = require("kafkajs");
const { button, inBrowser, inspect, text } = require("./browser");

const [url, bootstrap, password, executablePath] = process.argv.slice(2);

const topic = (number) => `${["eu", "us"][number % 2]}.team${number % 50}.events-${number}`;
const LARGE = JSON.stringify(Array.from({ length: 40_000 }, (_, number) => ({ number })));
const NOON = Date.UTC(2024, 6, 1, 12);

/** The group `reader-0` is stuck at offset 7 of 2,000. The others are up to date. */
async function fill() {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: 0, connectionTimeout: 10_000, retry: { retries: 10 } });
  const producer = kafka.producer();
  await producer.connect();
  const messages = Array.from({ length: 2000 }, (_, at) => ({ value: at === 7 ? "poison" : `order ${at}`, timestamp: NOON + at * 60_000 }));
  await producer.send({ topic: topic(0), messages });
  await producer.send({ topic: topic(4999), messages: [{ key: "007", value: '=1+1,"ä"' }, { value: LARGE }] });
  // The admin client of kafkajs would join each group.
  const create = Object.getOwnPropertySymbols(kafka).find((it) => it.description.endsWith("createCluster"));
  const commits = Array.from({ length: 20 }, async (_, first) => {
    const cluster = kafka[create]({ metadataMaxAge: 300_000 });
    await cluster.connect();
    await cluster.addTargetTopic(topic(0));
    const coordinator = await cluster.findGroupCoordinator({ groupId: "reader-0" });
    for (let number = first; number < 3000; number += 20) {
      const topics = [{ topic: topic(number), partitions: [{ partition: 0, offset: number ? "0" : "7" }] }];
      await cluster.retrier(() => coordinator.offsetCommit({ groupId: `reader-${number}`, groupGenerationId: -1, memberId: "", topics }));
    }
  });
  await Promise.all(commits);
}

async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, name).first().press("Enter")]);
  return fs.readFileSync(await file.path(), "utf8");
}

/** Prints when the data of each page was drawn. The times depend on the machine, so none fails the check. */
async function everyPage(page) {
  await page.addInitScript(() => {
    const look = () => {
      if (document.querySelector("tbody tr, .records li, .empty")) window.drawnMs ??= Math.round(performance.now());
    };
    new MutationObserver(look).observe(document, { childList: true, subtree: true });
  });
  const one = `/topics/${topic(0)}`;
  const places = { cluster: "/", records: one, "topic-groups": `${one}?tab=groups`, partitions: `${one}?tab=partitions`, group: "/groups/reader-0" };
  for (const name of ["topics", "groups", "clients", "moves", "transactions", "settings"]) places[name] = `/${name}`;
  const times = [];
  for (const [name, place] of Object.entries(places)) {
    await page.goto(place);
    times.push(`${name} ${await (await page.waitForFunction(() => window.drawnMs)).jsonValue()}`);
    await inspect(page, name);
  }
  console.log(`    ms until each page is drawn: ${times.join(", ")}`);
}

async function back(page) {
  await page.keyboard.type("gt");
  await text(page, "5,000 rows");
  await page.waitForFunction(() => document.title === "Topics · production-eu · Kalda");
  await page.keyboard.type("/EVENTS us.");
  await text(page, "2,500 rows");
  await button(page, "Topic").press("Enter");
  await button(page, "Topic").press("Enter");
  const link = page.locator("tbody a").nth(450);
  await page.waitForFunction(() => document.querySelector("tbody tr:nth-child(451)") ?? void scrollTo(0, 1e6));
  await link.focus();
  const [name, top] = [await link.innerText(), await page.evaluate(() => scrollY)];
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name }).waitFor();
  await page.goBack();
  await page.waitForFunction((top) => scrollY === top, top);
  assert.equal(await link.innerText(), name);
  const rows = JSON.parse(await download(page, "Download as JSON"));
  assert.equal(rows.length, 2500);
  assert.deepEqual(rows[450], { Topic: name, Kind: null, State: "available", Partitions: 1, Replicas: 1, Size: 0, "Last write": null });
}

async function stuckGroup(page) {
  await page.keyboard.type("gg");
  await text(page, "3,000 rows");
  await page.getByLabel("Filter by state").selectOption("Stable");
  await text(page, /^0 rows$/);
  await page.getByLabel("Filter by state").selectOption("Empty");
  await page.getByLabel("Filter by lag").selectOption("1000");
  await text(page, /^1 row$/);
  await page.getByRole("link", { name: "reader-0" }).press("Enter");
  await page.getByTitle("Show this record").press("Enter");
  await page.locator(".detail pre", { hasText: "poison" }).waitFor();
  await inspect(page, "stuck");
  await button(page, "Groups").press("Enter");
  await page.getByRole("row", { name: /reader-0.*1,993/ }).waitFor();
  await text(page, /^1 row$/);
}

async function timeZone(page) {
  await page.goto(`/topics/${topic(0)}?from=time&at=${NOON}`);
  await text(page, "2024-07-01 12:00:00.000");
  await page.getByTitle("Time zone").press("Enter");
  await page.getByLabel("Show and enter times in").selectOption("America/New_York");
  await page.keyboard.press("Escape");
  await text(page, "2024-07-01 08:00:00.000");
  await page.getByLabel("Since", { exact: true }).fill("2024-07-01T08:07");
  await page.locator(".records li:first-child", { hasText: "poison" }).waitFor();
}

async function downloads(page) {
  await page.goto(`/topics/${topic(4999)}?from=oldest`);
  await text(page, /^2 records$/);
  assert.match((await download(page, "Download as CSV")).split("\r\n")[1], /^0,0,".*Z","'007","'=1\+1,""ä""","\[]"$/);
  assert(JSON.parse(await download(page, "Download as JSON"))[1].value === LARGE, "the value is cut off");
  await page.locator(".records li > button").last().press("Enter");
  await button(page, "Load the whole record").press("Enter");
  assert((await download(page, "Save")) === LARGE, "the saved value differs");
  assert((await page.locator("pre").textContent()) === JSON.stringify(JSON.parse(LARGE), null, 2), "the shown value differs");
}

/** A node needs five minutes to report a group, so the page gets these alerts from the test. */
async function alerts(page) {
  const alert = (rule, subject, text) => ({ node: 1, rule, subject, text, isCritical: !subject, command: "cluster health", since: Date.now() - 400_000 });
  const alerts = Array.from({ length: 300 }, (_, at) => alert("StalledGroup", `reader-${at}`, `group reader-${at} has read nothing`));
  alerts.push(alert("LeaderlessPartitions", "", "2 partitions have no leader"));
  await page.route("/api/alerts", (route) => route.fulfill({ json: { alerts } }));
  await page.goto("/");
  await page.locator("summary", { hasText: "300 groups have stopped reading" }).press("Enter");
  await inspect(page, "alerts");
  await page.getByRole("link", { name: "Group reader-0 has" }).press("Enter");
  await text(page, "1,993 records behind");
}

inBrowser(executablePath, url, async (logIn) => {
  await fill();
  const page = await logIn("root", password);
  for (const step of [everyPage, back, stuckGroup, timeZone, downloads, alerts]) await step(page);
});
