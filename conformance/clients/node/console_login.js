// Logs in to the web console of a node with SASL and ACLs: node console_login.js URL BROWSER
// alice may read topics with the prefix `orders.`.
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const [url, executablePath] = process.argv.slice(2);

async function main() {
  const browser = await chromium.launch({ executablePath, args: ["--no-sandbox"] });
  try {
    const page = await browser.newPage();
    page.setDefaultTimeout(10_000);
    assert.equal((await page.request.get(url + "/api/topics")).status(), 401);
    await page.goto(url + "/topics");
    await page.getByLabel("User").fill("alice");
    for (const password of ["wrong", "secret"]) {
      await page.getByLabel("Password").fill(password);
      await page.keyboard.press("Enter");
      if (password === "wrong") await page.getByText("Authentication failed").waitFor();
    }
    await page.getByRole("link", { name: "orders.eu" }).waitFor();
    assert.equal(await page.locator("tbody tr").count(), 1);
    await page.goto(url + "/topics/orders.eu");
    await page.getByText("first order").waitFor();
    // The console is read-only, unless the operator allows changes.
    assert.equal(await page.getByRole("button", { name: "Produce a record" }).count(), 0);
    await page.locator(".records li").first().getByRole("button").first().click();
    await page.locator(".detail").waitFor();
    assert.equal(await page.getByRole("button", { name: /Send (all )?again/ }).count(), 0);
    const sent = await page.request.post(url + "/api/topics/orders.eu/records", { data: { value: "x" } });
    assert.equal(sent.status(), 403);
    await page.goto(url + "/topics/secret");
    await page.getByRole("alert").waitFor();
    await page.getByRole("button", { name: "Log out" }).click();
    await page.getByLabel("User").waitFor();
    assert.equal((await page.request.get(url + "/api/topics")).status(), 401);
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
