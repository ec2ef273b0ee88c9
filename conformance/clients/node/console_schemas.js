// The schemas in the web console: node console_schemas.js URL BROWSER
// orders-value has two versions, and the topic has a record.
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const [url, executablePath] = process.argv.slice(2);

async function main() {
  const browser = await chromium.launch({ executablePath });
  try {
    const page = await browser.newPage();
    await page.goto(url + "/topics/orders");
    await page.getByText("counts").first().waitFor();
    await page.getByRole("button", { name: "Produce a record" }).click();
    const dialog = page.getByRole("dialog");
    await dialog.getByText(/produce .*--schema/).waitFor();
    for (const [value, outcome] of [['{"id": "x"}', "does not fit the latest version of orders-value"], ['{"id": 9, "counts": {}}', "at offset 1."]]) {
      await dialog.getByLabel("Value", { exact: true }).fill(value);
      await dialog.getByRole("button", { name: "Produce" }).click();
      await dialog.getByText(outcome).waitFor();
    }
    await dialog.getByLabel("Format of the value").selectOption("text");
    await dialog.getByRole("button", { name: "Produce" }).click();
    await dialog.getByText("at offset 2.").waitFor();
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/produce.png` });
    await page.reload();
    await page.getByText("3 records", { exact: true }).first().waitFor();
    await page.getByText(/consume .*--schema/).waitFor();
    assert.deepEqual(await page.locator(".records .format").allTextContents(), ["plain JSON", "Avro", "Avro"]);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/formats.png` });
    await page.getByRole("link", { name: "Schemas" }).click();
    await page.getByRole("row", { name: /^orders-value Avro 2 / }).waitFor();
    await page.getByRole("link", { name: "orders-value" }).click();
    await page.getByText("Changes from version 1 to 2").waitFor();
    assert.deepEqual(await page.locator("ins, del").allTextContents(), ['  "doc": "<b>bold</b>",']);
    const editor = page.getByLabel("Changed schema");
    const schema = await editor.inputValue();
    for (const [type, verdict] of [["double", "The change is compatible."], ["nonsense", "nonsense is unknown"], ["int", "/id: long cannot be read as int"]]) {
      await editor.fill(schema.replace("long", type));
      await page.getByRole("button", { name: "Check compatibility" }).click();
      await page.getByText(verdict).waitFor();
    }
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/schemas.png`, fullPage: true });
    await page.getByLabel("Version", { exact: true }).selectOption("1");
    await page.reload();
    await page.getByRole("heading", { name: "Version 1", exact: true }).waitFor();
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
