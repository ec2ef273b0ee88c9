// What the checks of the web console share: a browser, a login, and the rules for every page.
const assert = require("node:assert/strict");
const path = require("node:path");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const DESK = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 800 };

async function picture(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: path.join(process.env.SCREENSHOTS, `${name}.png`) });
}

/** Runs `work(logIn)` and ends the process. `logIn(user, password)` returns a page with a session of its own. */
async function inBrowser(executablePath, baseURL, work) {
  const browser = await chromium.launch({ executablePath });
  const [pages, errors] = [[], []];
  const logIn = async (user, password) => {
    const page = await browser.newPage({ baseURL, viewport: DESK, timezoneId: "UTC", reducedMotion: "reduce" });
    pages.push(page);
    page.on("pageerror", (error) => errors.push(String(error)));
    await page.goto("/topics");
    await page.getByLabel("User").fill(user);
    await page.getByLabel("Password").fill(password);
    if (pages.length === 1) await inspect(page, "login");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "Topics" }).waitFor();
    return page;
  };
  try {
    await work(logIn);
    assert.deepEqual(errors, []);
  } catch (error) {
    console.error(error.stack, errors);
    for (const [number, page] of pages.entries()) if (!page.isClosed()) await picture(page, `failed-${number}`);
    process.exitCode = 1;
  }
  await browser.close();
  process.exit();
}

/** axe-core finds nothing, and nothing is too wide: dark on a phone, and light on a desk. */
async function inspect(page, name) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  for (const [size, colorScheme] of [[PHONE, "dark"], [DESK, "light"]]) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    await picture(page, `${name}-${colorScheme}`);
    // Further rows are like the first ones.
    const exclude = ["tbody tr:nth-child(n+6)", ".records li:nth-child(n+6)"];
    const { violations } = await page.evaluate((exclude) => axe.run({ exclude }, { resultTypes: ["violations"], preload: false }), exclude);
    const found = violations.map((it) => `${name}, ${colorScheme}: ${it.help}: ${it.nodes[0].html.slice(0, 150)}`);
    assert.deepEqual(found, []);
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    assert(width <= size.width, `${name} is ${width} pixels wide`);
    const widths = await page.locator("dialog .command code").evaluateAll((all) => all.map((code) => code.offsetWidth));
    assert(widths.every((own) => own > 100), `${name} has a squeezed command`);
  }
}

/** Plans an operation and applies the plan, as a dialog does. Returns the status of the last response. */
async function operate(page, operation) {
  const planned = await page.request.post("/api/plan", { data: operation });
  if (!planned.ok()) return planned.status();
  return (await page.request.post("/api/apply", { data: await planned.json() })).status();
}

const text = (page, text) => page.getByText(text).first().waitFor();
const button = (within, name) => within.getByRole("button", { name, exact: true });

module.exports = { button, inBrowser, inspect, operate, text };
