// Kinds of topics, long work, and the changes that delete something: node console_kinds.js URL PASSWORD BROWSER
// `orders` has a filtered view, an alias and the group `billing`. `copy` is mirrored, and the backups fail.
const assert = require("node:assert/strict");
const { button, inBrowser, inspect, text } = require("./browser");

const [url, password, executablePath] = process.argv.slice(2);

const link = (page, name) => page.getByRole("link", { name, exact: true });
const actions = (page) => page.locator("header button").allTextContents();

/** Answers the question of a form, and waits until the form has closed. */
async function answer(page, title, asked, name) {
  await button(page, title).click();
  const dialog = page.getByRole("dialog");
  await text(dialog, asked);
  if (name) {
    assert(await dialog.locator(".main").isDisabled());
    await dialog.getByLabel("Type the name").fill(name);
  }
  await inspect(page, title.toLowerCase().replaceAll(" ", "-"));
  await dialog.locator(".main").click();
  await dialog.waitFor({ state: "detached" });
}

async function kinds(page) {
  await page.getByRole("row", { name: "orders-eu view of orders available 2 1 –" }).waitFor();
  await inspect(page, "kinds");
  await link(page, "orders-eu").click();
  await text(page, "Shows the records of orders that match key=eu");
  await text(page, "Partition:offset");
  assert.equal(await page.locator(".facts").first().innerText(), "view 2 partitions");
  assert.deepEqual(await actions(page), []);
  await inspect(page, "view");
  await link(page, "orders").click();
  await link(page, "purchases").click();
  await text(page, "A second name of orders");
  assert.deepEqual(await actions(page), ["Produce a record"]);
  await page.goto("/topics/copy?tab=settings");
  await text(page, "You cannot empty this topic");
  assert.deepEqual(await actions(page), ["Change a setting", "Delete the topic"]);
  await inspect(page, "mirrored");
}

async function jobs(page) {
  await link(page, "the mirror").click();
  await page.getByRole("row", { name: "copy following" }).waitFor();
  await page.getByRole("row", { name: "backup failed" }).waitFor();
  await text(page, "The last attempt failed");
  await inspect(page, "jobs");
}

async function deletions(page) {
  await page.goto("/groups/billing");
  await answer(page, "Delete the group", "The offsets are deleted too");
  assert.deepEqual((await (await page.request.get("/api/groups")).json()).groups, []);
  await page.goto("/topics/orders?tab=settings");
  await answer(page, "Empty the topic", "Its views lose the records, too: orders-eu, purchases.", "orders");
  await text(page, "about 0 records");
  await inspect(page, "emptied");
}

async function schemas(page) {
  await link(page, "Schemas").click();
  await button(page, "Register a schema").click();
  await page.getByLabel("Subject, such as").fill("orders-value");
  await page.getByLabel("Schema", { exact: true }).fill('"int"');
  await inspect(page, "register");
  await button(page, "Register").click();
  await page.getByLabel("Changed schema").fill('"string"');
  await button(page, "Register as a new version").click();
  await text(page, "incompatible");
  await button(page, "Set compatibility").click();
  await page.getByLabel("Level").selectOption("NONE");
  await inspect(page, "compatibility");
  await button(page, "Save").click();
  await text(page, "compatibility NONE");
  await button(page, "Register as a new version").click();
  await text(page, "Changes from version 1 to 2");
  await inspect(page, "subject");
  await answer(page, "Delete version 2", "which has the id 2");
  await text(page, "id 1 · 1 version");
  await answer(page, "Delete the subject", "with its 1 version", "orders-value");
  await text(page, "There are no schemas that you may see");
}

inBrowser(executablePath, url, async (logIn) => {
  const page = await logIn("root", password);
  for (const step of [kinds, jobs, deletions, schemas]) await step(page);
});
