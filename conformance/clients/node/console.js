// Uses every page and action of the web console like a person:
// node console.js URL BOOTSTRAP REGISTRY_PORT KALDA BROWSER
// With SCREENSHOTS=DIRECTORY it also takes the pictures of docs/console.md.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const http = require("node:http");
const path = require("node:path");
const avro = require("avsc");
const { Kafka } = require("kafkajs");
const { chromium } = require("playwright-core");
const protobuf = require("protobufjs");
const { leaveTransaction } = require("./hanging");

const [url, bootstrap, registryPort, kalda, executablePath] = process.argv.slice(2);
const pictures = process.env.SCREENSHOTS;
/** The steps provoke refusals at these addresses. */
const REFUSED = /\/api\/(groups\/typo|plan|apply)$/;

async function main() {
  const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });
  try {
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, colorScheme: "light" });
    context.setDefaultTimeout(10_000);
    await foreignSites(context);
    const page = await context.newPage();
    const problems = [];
    page.on("pageerror", (error) => problems.push(String(error)));
    page.on("console", (message) => message.type() === "error" && !REFUSED.test(message.location().url) && problems.push(message.text()));
    await firstPage(page);
    for (const step of [topics, records, schemas, live, produce, lineEnds, resend, deadLetter, since, usage, partitions, groups, reset, moves, settings, transactions, clients, keyboard, history, phone, failedRecords, queues]) {
      try {
        console.time(step.name);
        await step(page);
        console.timeEnd(step.name);
      } catch (error) {
        if (pictures) await page.screenshot({ path: path.join(pictures, "failed.png") });
        throw new Error(`${step.name}: ${error.message}\n${problems.join("\n")}`);
      }
    }
    assert.deepEqual(problems, []);
  } finally {
    await browser.close();
  }
}

async function picture(page, name) {
  if (pictures) await page.screenshot({ path: path.join(pictures, `${name}.png`) });
}

const text = (page, text) => page.getByText(text).first().waitFor();
const open = (page, place) => page.goto(url + place);

/** Another site can neither read through the browser nor change anything. */
async function foreignSites(context) {
  const send = (headers, data) => context.request.fetch(url + "/api/topics/orders/records", { method: "POST", headers, data });
  const json = { "content-type": "application/json" };
  assert.equal((await send({ ...json, origin: "http://evil.example" }, "{}")).status(), 403);
  assert.equal((await send({ "content-type": "text/plain" }, "{}")).status(), 403);
  const rebound = await context.request.get(url + "/api/topics", { headers: { host: "evil.example" } });
  assert.equal(rebound.status(), 403);
}

async function firstPage(page) {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable");
  const bodies = [];
  page.on("response", (response) => bodies.push(response.body().catch(() => "")));
  await open(page, "/");
  await text(page, "All brokers and partitions are available");
  const size = (await Promise.all(bodies)).reduce((sum, body) => sum + body.length, 0);
  assert(size < 300_000, `the first page has ${size} bytes`);
  await text(page, "active controller");
  // Processor time, because other programs run on this machine, too.
  const { metrics } = await devtools.send("Performance.getMetrics");
  const seconds = metrics.find((it) => it.name === "ProcessTime").value;
  assert(seconds < 1, `the first page needs ${seconds} s of processor time`);
}

/** The node measures itself every ten seconds, so this comes late. */
async function history(page) {
  await open(page, "/");
  await page.locator(".chart .line[d^=M]").first().waitFor({ state: "attached", timeout: 25_000 });
  await picture(page, "cluster");
}

async function topics(page) {
  await page.getByRole("link", { name: "Topics" }).click();
  await text(page, "clicks.eu");
  await page.getByPlaceholder("Search topics").fill("ord");
  await page.getByText("clicks.eu").waitFor({ state: "detached" });
  await page.getByRole("link", { name: "orders" }).click();
  await page.getByRole("heading", { name: "orders" }).waitFor();
}

async function records(page) {
  const rows = page.locator(".records li");
  await rows.nth(49).waitFor();
  await page.getByRole("button", { name: "Show more" }).click();
  await rows.nth(199).waitFor();
  const query = page.getByLabel("Search records");
  for (const [search, count] of [
    ["key:customer-7", 11],
    ["$.order=123", 1],
    ["$.order > 397", 2],
    ["key=customer-1 time>=2020-01-01T00:00:00Z", 11],
    ["$.items[*].sku=K-3 $.total>390 paid", undefined],
    ["nothing-like-this", 0],
  ]) {
    await query.fill(search);
    await query.press("Enter");
    if (count === 0) await text(page, "No record matches");
    else if (count) await page.getByText(new RegExp(`^${count} records?$`)).waitFor();
    else await rows.first().waitFor();
  }
  await query.fill("$.order=123");
  await query.press("Enter");
  await page.getByText(/^1 record$/).waitFor();
  await rows.first().getByRole("button").first().click();
  // The value contains markup, which stays text.
  await page.locator(".detail pre", { hasText: "<b>bold</b>" }).waitFor();
  assert.equal(await page.locator(".detail b").count(), 0);
  // The address contains the search.
  await page.reload();
  await page.getByText(/^1 record$/).waitFor();
  await open(page, "/topics/orders?q=" + encodeURIComponent("paid $.total>300"));
  await rows.nth(3).getByRole("button").first().click();
  await picture(page, "records");
  await page.getByLabel("Where to start").selectOption("oldest");
  await page.getByLabel("Partition").selectOption("1");
  await rows.first().locator(".at", { hasText: /^1:/ }).waitFor();
}

const STATE = { type: "enum", name: "State", symbols: ["OPEN", "SETTLED"] };
const PAYMENT = {
  type: "record",
  name: "Payment",
  fields: [
    { name: "amount", type: "double" },
    { name: "state", type: "State" },
  ],
};
const PROTOBUF = `syntax = "proto3"; package shop;
  message Refund { enum Reason { OTHER = 0; DAMAGED = 1; } Reason reason = 1; repeated string items = 2; }`;

/** Data of other encoders, whose schemas are in a registry. */
async function schemas(page) {
  const references = [{ name: "State", subject: "the state", version: 1 }];
  const registered = {
    "/schemas/ids/1": { schema: JSON.stringify(PAYMENT), references },
    "/subjects/the%20state/versions/1": { schema: JSON.stringify(STATE) },
    "/schemas/ids/2": { schemaType: "PROTOBUF", schema: PROTOBUF },
  };
  const registry = http.createServer((request, response) => {
    const found = registered[request.url.split("?")[0]];
    response.writeHead(found ? 200 : 404).end(JSON.stringify(found ?? { error_code: 40401, message: "Subject not found." }));
  });
  await new Promise((resolve) => registry.listen(Number(registryPort), "localhost", resolve));
  const types = {};
  avro.Type.forSchema(STATE, { registry: types });
  const payment = avro.Type.forSchema(PAYMENT, { registry: types }).toBuffer({ amount: 12.5, state: "SETTLED" });
  const Refund = protobuf.parse(PROTOBUF).root.lookupType("shop.Refund");
  const refund = Refund.encode({ reason: 1, items: ["K-7"] }).finish();
  const producer = new Kafka({ brokers: [bootstrap], logLevel: 1 }).producer();
  await producer.connect();
  const messages = [
    { value: Buffer.concat([Buffer.from([0, 0, 0, 0, 1]), payment]) },
    { value: Buffer.concat([Buffer.from([0, 0, 0, 0, 2, 0]), refund]) },
    { value: Buffer.from([0, 0, 0, 0, 3, 255]) },
  ];
  await producer.send({ topic: "clicks.eu", messages });
  await producer.disconnect();
  for (const [search, found] of [
    ["$.amount>12", '{"amount":12.5,"state":"SETTLED"}'],
    ["$.reason=DAMAGED", '{"reason":"DAMAGED","items":["K-7"]}'],
    ["", "00 00 00 00 03 ff"],
  ]) {
    await open(page, "/topics/clicks.eu?q=" + encodeURIComponent(search));
    await page.locator(".records .value", { hasText: found }).waitFor();
  }
}

async function live(page) {
  await open(page, "/topics/payments");
  await text(page, "There are no records here");
  await page.getByRole("button", { name: "Live" }).click();
  await text(page, "Waiting for new records");
  const sent = await page.request.post(url + "/api/topics/payments/records", { data: { key: "k", value: "arrived live" } });
  assert.equal(sent.status(), 200, await sent.text());
  await text(page, "arrived live");
  // A hidden tab gives its connection back, and misses nothing.
  const hide = (hidden) =>
    page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().includes("live=1")), hide(true)]);
  await page.request.post(url + "/api/topics/payments/records", { data: { value: "while hidden" } });
  await hide(false);
  await text(page, "while hidden");
  assert.equal(await page.locator(".records li").count(), 2);
  await page.getByRole("button", { name: "Stop" }).click();
  await text(page, "Stopped");
}

async function produce(page) {
  await open(page, "/topics/payments");
  await page.getByRole("button", { name: "Produce a record" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Key", { exact: true }).fill("customer-1");
  await dialog.getByLabel("Value", { exact: true }).fill('{"amount": 12.50}');
  await dialog.getByLabel("Headers").fill("trace=abc\nspan: a=b\nempty");
  // Neither a drag out of the dialog, nor a click beside it, nor one Escape loses the text.
  await dialog.getByLabel("Value", { exact: true }).hover();
  await page.mouse.down();
  await page.mouse.move(5, 5);
  await page.mouse.up();
  await page.mouse.click(5, 5);
  await dialog.getByText("discards your text").waitFor();
  await dialog.getByLabel("Key", { exact: true }).pressSequentially("0");
  await page.keyboard.press("Escape");
  await dialog.getByRole("button", { name: "Produce" }).dblclick({ delay: 100 });
  await dialog.getByText("Written to partition 0 at offset 2.").waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  await page.getByText(/^3 records$/).waitFor();
  await open(page, `/topics/payments?q=${encodeURIComponent('header:trace=abc header:span="a=b"')}`);
  await page.getByText(/^1 record$/).waitFor();
}

/** An edit keeps the line ends of the original. */
async function lineEnds(page) {
  await page.request.post(url + "/api/topics/payments/records", { data: { key: "crlf", value: "a\r\nb\nc\r\n" } });
  await open(page, "/topics/payments?key=crlf&open=1");
  await page.getByRole("button", { name: "Send again" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Value").press("Control+End");
  await page.keyboard.type("d\ne");
  await dialog.getByRole("button", { name: "Send" }).click();
  await dialog.getByText("Written to partition").waitFor();
  const copy = execFileSync(kalda, ["consume", "payments", "-b", bootstrap, "-e", "-o", "-1", "-f", "%s"]);
  assert.equal(String(copy), "a\r\nb\nc\r\nd\r\ne");
}

async function deadLetter(page) {
  const headers = Object.entries({ topic: "payments", partition: "0", offset: "0" }).map(([name, value]) => [`__dlq.errors.${name}`, value]);
  await page.request.post(url + "/api/topics/clicks.eu/records", { data: { headers } });
  await open(page, "/topics/clicks.eu?q=header:__dlq.errors.topic&open=1");
  await page.getByRole("button", { name: "Send again" }).click();
  assert.equal(await page.getByLabel("To topic").inputValue(), "payments");
  await page.getByRole("dialog").getByRole("button", { name: "Send" }).click();
  await text(page, "Written to partition");
  assert.equal(String(execFileSync(kalda, ["consume", "payments", "-b", bootstrap, "-e", "-o", "-1"])), "arrived live\n");
}

async function failedRecords(page) {
  const run = (line, input) => execFileSync(kalda, [...line.split(" "), "--bootstrap-server", bootstrap], { input, stdio: "pipe" });
  await page.setViewportSize({ width: 1280, height: 800 });
  run("queue create mails");
  run("produce mails -K|", `old|gone\nanna|{"to":"<b>anna</b>@example.org"}\nben|${"long ".repeat(200)}\n`);
  run("console-share-consumer --topic mails --group mails --reject --max-messages 3");
  run("topic trim mails:0 --before 1 --yes");
  await open(page, "/groups/mails");
  await text(page, "no longer in the topic");
  const cells = await page.getByRole("row", { name: /anna/ }).getByRole("cell").allInnerTexts();
  assert.deepEqual(cells.toSpliced(4, 1), ["mails", "0", "1", "1", "rejected", "anna", '{"to":"<b>anna</b>@example.org"}']);
  await page.getByRole("button", { name: "Drop the failed records" }).click();
  await text(page, "This will drop");
  await page.getByRole("dialog").getByRole("button", { name: "Drop" }).click();
  await page.getByRole("row", { name: /anna/ }).waitFor({ state: "detached" });
}

async function queues(page) {
  execFileSync(kalda, ["produce", "mails", "-K|", "--bootstrap-server", bootstrap], { input: "carl|1\ndora|2\n", stdio: "pipe" });
  await open(page, "/queues");
  const [row, dialog] = [page.getByRole("row", { name: /mails/ }), page.getByRole("dialog")];
  const ready = (count) => row.getByRole("cell").nth(1).filter({ hasText: count }).waitFor();
  await ready("2");
  await row.getByRole("button", { name: "Cancel jobs of mails" }).click();
  await dialog.getByLabel("Key").fill("carl");
  await dialog.getByRole("button", { name: "Cancel jobs" }).click();
  await text(page, "This will cancel up to 1 job");
  await dialog.getByRole("button", { name: "Cancel jobs" }).click();
  await ready("1");
  await row.getByRole("button", { name: "Pause mails" }).click();
  await dialog.getByRole("button", { name: "Pause" }).click();
  await row.getByRole("button", { name: "Resume mails" }).waitFor();
}

async function since(page) {
  await open(page, `/topics/orders?from=time&at=${Date.UTC(2020, 5, 15, 12)}`);
  await page.locator(".records li").first().waitFor();
  await page.getByLabel("Since", { exact: true }).pressSequentially("0102");
  await page.keyboard.type("2999", { delay: 30 });
  await text(page, "There are no records here");
  assert.match(await page.getByLabel("Since", { exact: true }).inputValue(), /^2999-01-02T/);
}

async function usage(page) {
  execFileSync(kalda, ["produce", "clicks.eu", "-b", bootstrap, "-k", "robot", "-X", "client.id=crawler"], { input: "{}\n".repeat(50) });
  await open(page, "/topics/clicks.eu?tab=usage");
  await page.getByRole("row", { name: /crawler writer User:ANONYMOUS kalda/ }).waitFor();
  await page.getByRole("row", { name: /robot .*\d+ %/ }).waitFor();
  await picture(page, "usage");
}

async function resend(page) {
  await open(page, "/topics/orders");
  await page.getByLabel("Exact key").fill("customer-3");
  await page.getByLabel("Exact key").press("Enter");
  await page.getByText(/^11 records$/).waitFor();
  await page.locator(".records li").first().getByRole("button").first().click();
  await page.getByRole("button", { name: "Send again" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("To topic").fill("clicks.eu");
  await dialog.getByLabel("Value").fill("<i>repaired</i>");
  await dialog.getByRole("button", { name: "Send" }).click();
  await dialog.getByText("Written to partition").waitFor();
  await picture(page, "resend");
  await open(page, "/topics/clicks.eu?key=customer-3&open=1");
  await page.locator(".detail pre", { hasText: "<i>repaired</i>" }).waitFor();
  await page.locator(".detail dd", { hasText: /^orders:\d+:\d+$/ }).waitFor();
}

async function partitions(page) {
  await open(page, "/topics/orders?tab=partitions");
  await text(page, "Next offset");
  assert.equal(await page.locator("tbody tr").count(), 3);
  await page.getByRole("button", { name: "Settings" }).click();
  await text(page, "Every setting has its default");
}

async function groups(page) {
  await page.goto(new URL("/groups/typo", page.url()).href);
  await text(page, "no such group");
  await page.goBack();
  await page.getByRole("link", { name: "Groups" }).click();
  await text(page, "billing");
  await page.getByRole("link", { name: "billing" }).click();
  await text(page, "250 records behind");
}

async function reset(page) {
  await page.getByRole("button", { name: "Move offsets" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("Afterwards the group has 400 records to read.").waitFor();
  await dialog.getByLabel("Move").selectOption("latest");
  await dialog.getByText("Afterwards the group has 0 records to read.").waitFor();
  await dialog.getByLabel("Move").selectOption("shift");
  await dialog.getByLabel("Records (negative: back)").fill("-10");
  await dialog.getByText("repeats 10").first().waitFor();
  await picture(page, "reset");
  // The group moves behind the preview.
  execFileSync(kalda, ["group", "seek", "billing", "-b", bootstrap, "--to", "end", "--yes"]);
  await dialog.getByRole("button", { name: "Apply" }).click();
  await dialog.getByText("since the plan").waitFor();
  await dialog.getByText("Afterwards the group has 30 records to read.").waitFor();
  await dialog.getByLabel("Partition").fill("3");
  await dialog.getByText("There is no partition orders-3.").waitFor();
  await dialog.getByLabel("Partition").fill("");
  await dialog.getByLabel("Move").selectOption("earliest");
  await dialog.getByText("Afterwards the group has 400 records to read.").waitFor();
  await dialog.getByRole("button", { name: "Apply" }).click();
  await dialog.getByText("Moved the group billing.").waitFor();
  await page.keyboard.press("Escape");
  await text(page, "400 records behind");
}

async function moves(page) {
  await page.getByRole("link", { name: "Moves" }).click();
  await text(page, "No partition is moving");
}

async function settings(page) {
  await page.getByRole("link", { name: "Settings" }).click();
  const row = page.locator("tr", { hasText: "console.write.enable" });
  await row.getByText("configuration of the broker").waitFor();
  await page.getByLabel("Defaults").check();
  await page.getByPlaceholder("Search settings").fill("num.partitions");
  await page.getByRole("row", { name: "num.partitions" }).first().waitFor();
}

async function transactions(page) {
  await leaveTransaction(bootstrap, "payments");
  await open(page, "/");
  await text(page, "1 hanging transaction");
  await page.getByRole("link", { name: "Show them" }).click();
  const hanging = page.locator("tr", { hasText: "payments-0" });
  await hanging.getByText("60 min").waitFor();
  await picture(page, "hanging");
  await hanging.getByRole("button", { name: "Abort" }).click();
  await text(page, "This will abort");
  await page.getByRole("dialog").getByRole("button", { name: "Abort" }).press("Enter");
  await text(page, "No transaction hangs");
}

async function clients(page) {
  await page.getByRole("link", { name: "Clients" }).click();
  await text(page, "Metrics from clients");
}

async function keyboard(page) {
  await page.keyboard.press("g");
  await page.keyboard.press("x");
  await page.getByRole("heading", { name: "Transactions", exact: true }).waitFor();
  await page.keyboard.press("g");
  await page.keyboard.press("t");
  await page.getByRole("heading", { name: "Topics" }).waitFor();
  await page.keyboard.press("/");
  await page.keyboard.type("pay");
  await page.getByText("clicks.eu").waitFor({ state: "detached" });
  await page.keyboard.press("Escape");
  await page.locator("h1").click();
  await page.keyboard.press("?");
  await page.getByRole("dialog").getByText("Keyboard shortcuts").waitFor();
  await page.keyboard.press("Escape");
}

async function phone(page) {
  await page.setViewportSize({ width: 390, height: 800 });
  const places = ["/", "/topics", "/topics/orders?from=oldest", "/topics/orders?from=offset&at=7", "/topics/orders?from=time&at=1"];
  places.push("/topics/orders?key=customer-3", "/topics/orders?tab=partitions", "/topics/orders?tab=settings", "/topics/orders?tab=usage", "/groups", "/groups/billing", "/settings", "/transactions", "/changes", "/moves", "/clients");
  for (const place of places) {
    await open(page, place);
    // The command is what it claims to be.
    const command = await page.locator(".command code").last().innerText();
    execFileSync("sh", ["-c", command.replace("kalda", kalda)], { stdio: ["ignore", "ignore", "inherit"] });
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    assert(width <= 390, `${place} is ${width} pixels wide`);
  }
  await open(page, `/topics/orders?q=${encodeURIComponent("-refunded $.order=7")}`);
  const search = await page.locator(".command code").last().innerText();
  assert.equal(JSON.parse(execFileSync("sh", ["-c", search.replace("kalda", kalda)])).order, 7);
  await page.emulateMedia({ colorScheme: "dark" });
  await open(page, "/groups/billing");
  await text(page, "400 records behind");
  const back = await page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  assert.equal(back, "rgb(16, 20, 19)");
  await picture(page, "dark");
}

main().then(
  () => process.exit(),
  (error) => {
    console.error(error.message);
    process.exit(1);
  },
);
