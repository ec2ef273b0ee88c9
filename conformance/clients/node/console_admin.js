// A second administrator manages topics, users and ACLs with the keyboard, and kafkajs sees the results:
// node console_admin.js URL USERS_ADDRESS PASSWORD KALDA BROWSER
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { ConfigResourceTypes, Kafka } = require("kafkajs");
const { button, inBrowser, inspect, operate, text } = require("./browser");

const [url, address, password, kalda, executablePath] = process.argv.slice(2);

async function connect(username, password) {
  const sasl = { mechanism: "scram-sha-512", username, password };
  const admin = new Kafka({ brokers: [address], sasl, logLevel: 0, connectionTimeout: 10_000, retry: { retries: 0 } }).admin();
  await admin.connect();
  return admin;
}

async function tabTo(page, target) {
  for (let presses = 0; !(await target.evaluate((it) => it === document.activeElement)); presses++) {
    assert(presses < 80, `Tab does not reach ${target}`);
    await page.keyboard.press("Tab");
  }
}

/** Opens a form and types into its fields, one after the other. */
async function fill(page, title, ...values) {
  await tabTo(page, button(page, title));
  await page.keyboard.press("Enter");
  await page.getByRole("dialog", { name: title }).waitFor();
  for (const value of values) {
    await page.keyboard.type(value);
    await page.keyboard.press("Tab");
  }
}

async function submit(page, error) {
  await tabTo(page, page.locator("dialog .main"));
  await page.keyboard.press("Enter");
  if (error) {
    await page.getByRole("alert").getByText(error).waitFor();
    await discard(page);
  }
  await page.locator("dialog").waitFor({ state: "detached" });
}

async function discard(page) {
  await page.keyboard.press("Escape");
  await text(page, "discards your text");
  await page.keyboard.press("Escape");
}

async function topics(page, admin) {
  await fill(page, "Create a topic", "shop.orders", "2", "", "colour=red");
  await inspect(page, "create");
  await submit(page, "colour");
  await fill(page, "Create a topic", "shop.orders", "2", "", "segment.ms = 9000");
  await submit(page);
  await button(page, "Partitions").press("Enter");
  await fill(page, "Add partitions", "3");
  await submit(page);
  assert(await button(page, "Add partitions").evaluate((it) => it === document.activeElement), "the focus is lost");
  await button(page, "Settings").press("Enter");
  await fill(page, "Change a setting", "retention.ms", "77000");
  await submit(page);
  await text(page, "77000");
  const resource = { type: ConfigResourceTypes.TOPIC, name: "shop.orders", configNames: ["retention.ms", "segment.ms"] };
  const { resources } = await admin.describeConfigs({ resources: [resource] });
  assert.deepEqual(resources[0].configEntries.map((it) => it.configValue).sort(), ["77000", "9000"]);
  assert.equal((await admin.fetchTopicOffsets("shop.orders")).length, 3);
  await admin.createTopics({ topics: [{ topic: "secret" }] });
}

async function access(page) {
  await page.keyboard.type("ga");
  await fill(page, "Add a user", "bob", "first", "reader", "shop.*");
  await text(page, "1 topic that you can see: shop.orders.");
  await submit(page);
  await fill(page, "Password of bob", "second");
  await submit(page);
  await assert.rejects(connect("bob", "first"), /Authentication failed/i);
  const bob = await connect("bob", "second");
  assert.deepEqual(await bob.listTopics(), ["shop.orders"]);
  await inspect(page, "users");
  await page.getByRole("link", { name: "bob" }).press("Enter");
  await fill(page, "Add an ACL", "bob", "", "", "", "sec*");
  await submit(page);
  await text(page, "topic prefix sec");
  await inspect(page, "acls");
  assert.equal((await bob.listTopics()).length, 2);
  await page.getByRole("searchbox").fill("sec bob");
  await text(page, /^1 row$/);
  await fill(page, "Remove the ACL");
  await submit(page);
  await text(page, /^0 rows$/);
  assert.deepEqual(await bob.listTopics(), ["shop.orders"]);
  return bob;
}

/** A role for one topic opens no other. A new password ends the user's sessions, but keeps what the user has typed. */
async function exactRole(page, admin, logIn) {
  await admin.createTopics({ topics: [{ topic: "secret-too" }] });
  await page.goto("/access");
  await fill(page, "Add a user", "carol", "first", "writer", "secret");
  await text(page, "1 topic that you can see: secret.");
  await submit(page);
  const carolsPage = await logIn("carol", "first");
  await text(carolsPage, /^1 row$/);
  await carolsPage.getByRole("link", { name: "secret" }).click();
  await button(carolsPage, "Produce a record").click();
  await carolsPage.getByLabel("Key", { exact: true }).fill("kept");
  await fill(page, "Password of carol", "second");
  await submit(page);
  assert.equal((await carolsPage.request.get("/api/topics")).status(), 401);
  await carolsPage.getByLabel("User").fill("carol");
  await carolsPage.getByLabel("Password").fill("second");
  await carolsPage.keyboard.press("Enter");
  await carolsPage.getByRole("dialog").waitFor();
  assert.equal(await carolsPage.getByLabel("Key", { exact: true }).inputValue(), "kept");
  await carolsPage.close();
  await admin.deleteTopics({ topics: ["secret-too"] });
}

/** The dialog that moves offsets has its choices again after the next login. */
async function movedOffsets(page, admin) {
  await admin.setOffsets({ groupId: "moved", topic: "shop.orders", partitions: [{ partition: 0, offset: "0" }] });
  await page.goto("/groups/moved");
  await button(page, "Move offsets").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Move").selectOption("shift");
  await dialog.getByLabel("Records (negative: back)").fill("-17");
  const preview = dialog.getByText("Afterwards the group has 0 records to read.");
  await preview.waitFor();
  // The session ends just before the next preview, which must come after the login.
  const logout = async (route) => {
    assert((await page.request.post("/api/logout", { data: {} })).ok());
    await route.continue();
  };
  await page.route("**/api/plan", logout, { times: 1 });
  await dialog.getByLabel("Records (negative: back)").fill("-18");
  await page.getByLabel("User").fill("root");
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
  await page.getByLabel("Password").waitFor({ state: "hidden" });
  await preview.waitFor();
  assert.equal(await dialog.getByLabel("Move").inputValue(), "shift");
  assert.equal(await dialog.getByLabel("Records (negative: back)").inputValue(), "-18");
  await page.close();
}

async function fewRights(page) {
  await text(page, /^1 row$/);
  await page.goto("/topics/shop.orders?tab=settings");
  await text(page, "3 partitions");
  assert.equal(await page.locator("header button").count(), 0);
  await page.goto("/access");
  await text(page, "need the right Describe");
  await inspect(page, "refused");
  const { id } = await (await page.request.get("/api/topics/shop.orders")).json();
  const topic = { name: "shop.orders", id };
  for (const operation of [
    { kind: "createTopics", topics: [{ name: "other" }] },
    { kind: "deleteTopics", topics: [topic] },
    { kind: "alter", owner: { topic }, values: { "retention.ms": "1" } },
    { kind: "setPassword", name: "root", password: "taken" },
    { kind: "deleteUser", name: "root" },
  ]) {
    assert.equal(await operate(page, operation), 403, operation.kind);
  }
}

/** Runs the command line that the open form shows. */
async function runCommand(page) {
  const login = `org.apache.kafka.common.security.scram.ScramLoginModule required username="root" password="${password}";`;
  const settings = `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=${login}\n`;
  const command = (await page.locator("dialog code").innerText()).replace("kalda", kalda).replace("client.properties", '"$file"');
  execFileSync("sh", ["-c", `file=$(mktemp); trap 'rm "$file"' EXIT; cat >"$file"; ${command}`], { input: settings });
  await discard(page);
}

async function removal(page, bob, bobsPage) {
  await page.goto("/access");
  await fill(page, "Add role for bob", "writer", "shop.*");
  await runCommand(page);
  await page.getByRole("row", { name: /^bob .* 8 / }).waitFor();
  await fill(page, "Remove bob");
  await text(page, "8 ACLs of bob");
  await page.locator("dialog .main").press("Enter");
  await text(page, "Removed user bob (ACLs: 8,");
  // Without ACLs alone, the open connection would get an empty list.
  await assert.rejects(bob.listTopics());
  await bobsPage.goto("/topics");
  await bobsPage.getByLabel("Password").waitFor();
  await page.goto("/topics/shop.orders?tab=settings");
  await fill(page, "Delete the topic", "shop.orders");
  await text(page, "You can undo it");
  await inspect(page, "delete");
  await submit(page);
}

/** The deleted topic comes back, and a change of it is undone. A short retention needs a second step. */
async function undo(page, admin) {
  await text(page, "Deleted topics");
  await inspect(page, "deleted");
  await fill(page, "Bring back shop.orders", "old");
  await submit(page);
  await page.getByRole("heading", { name: "old" }).waitFor();
  const { id } = await (await page.request.get("/api/topics/old")).json();
  assert((await page.request.post("/api/topics/old/records", { data: { id, value: "kept" } })).ok());
  const retention = async () => {
    const resources = [{ type: ConfigResourceTypes.TOPIC, name: "old", configNames: ["retention.ms"] }];
    return (await admin.describeConfigs({ resources })).resources[0].configEntries[0].configValue;
  };
  await page.goto("/topics/old?tab=settings");
  await fill(page, "Change a setting", "retention.ms", "30");
  await page.locator("dialog .main").press("Enter");
  await page.getByLabel("Delete these records").waitFor();
  await inspect(page, "consent");
  await page.locator("dialog .main").press("Enter");
  await discard(page);
  assert.equal(await retention(), "77000");
  await fill(page, "Change a setting", "retention.ms", "2d");
  await submit(page);
  await page.goto("/changes");
  await page.getByRole("row", { name: /172800000/ }).getByRole("button", { name: "Undo" }).press("Enter");
  await text(page, "This will change topic old");
  await inspect(page, "undo");
  const consent = page.getByLabel("Delete these records");
  if (await consent.count()) await consent.press("Space");
  await submit(page);
  assert.equal(await retention(), "77000");
  await admin.deleteTopics({ topics: ["old"] });
  await page.goto("/topics");
  await fill(page, "Purge old");
  await text(page, "This will purge");
  await submit(page);
  await button(page, "Purge old").waitFor({ state: "detached" });
}

inBrowser(executablePath, url, async (logIn) => {
  const [page, admin] = [await logIn("root", password), await connect("root", password)];
  await topics(page, admin);
  const bob = await access(page);
  const bobsPage = await logIn("bob", "second");
  await fewRights(bobsPage);
  await exactRole(page, admin, logIn);
  await movedOffsets(await logIn("root", password), admin);
  await removal(page, bob, bobsPage);
  // kafkajs would keep asking for the deleted topic.
  await undo(page, await connect("root", password));
  assert.deepEqual((await admin.listTopics()).filter((name) => !name.startsWith("_")), ["secret"]);
});
