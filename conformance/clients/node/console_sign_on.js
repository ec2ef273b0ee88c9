// Single sign-on at the web console: node console_sign_on.js URL access|id BROWSER
// The group `shop` may use topics with the prefix `shop.`, and `guests` are denied `shop.secret`.
const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");
const { button, inspect, operate, text } = require("./browser");

const [baseURL, token, executablePath] = process.argv.slice(2);
const BUTTON = "Log in with single sign-on";

const status = async (page) => (await page.request.get("/api/topics")).status();
const topics = async (page) => (await (await page.request.get("/api/topics")).json()).topics.map((it) => it.name).sort();

async function open(browser, path) {
  const page = await browser.newPage({ baseURL, reducedMotion: "reduce" });
  page.setDefaultTimeout(20_000);
  // The provider's form names a font on another site.
  await page.route((url) => !["localhost", "127.0.0.1"].includes(url.hostname), (route) => route.abort());
  await page.goto(path);
  return page;
}

async function logIn(page, user) {
  await page.locator("[name=login]").fill(user);
  await page.locator("[name=password]").fill("any");
  await button(page, "Sign-in").click();
  await button(page, "Continue").click();
}

/** Returns when the console has ended the session of this page. */
async function expiry(page) {
  await text(page, BUTTON);
  assert.equal(await status(page), 401);
}

async function rightsRenewalAndLogout(browser) {
  const alice = await open(browser, "/topics/shop.orders?tab=partitions");
  await button(alice, BUTTON).waitFor();
  assert.equal(await alice.getByLabel("Password").count(), 0);
  await inspect(alice, "sign-on");
  await button(alice, BUTTON).click();
  await logIn(alice, "alice");
  await alice.getByRole("heading", { name: "shop.orders" }).waitFor();
  assert.equal(alice.url(), `${baseURL}/topics/shop.orders?tab=partitions`);
  await text(alice, "alice");
  assert.deepEqual(await topics(alice), ["shop.orders", "shop.secret"]);
  assert(!(await alice.evaluate(() => document.cookie)).includes("kalda"));

  const bob = await open(browser, "/topics");
  await button(bob, BUTTON).click();
  await logIn(bob, "bob");
  await bob.getByRole("link", { name: "shop.orders" }).waitFor();
  assert.deepEqual(await topics(bob), ["shop.orders"]);
  await expiry(bob);

  // Bob's token has outlived her first one. The controller decides about new topics, so it must know her groups too.
  const create = (name) => operate(alice, { kind: "createTopics", topics: [{ name }] });
  assert.deepEqual([await create("shop.new"), await create("other")], [200, 403]);

  const cookies = await alice.context().cookies(baseURL);
  await button(alice, "Log out").click();
  await button(alice, BUTTON).click();
  // The provider asks again, although its own session is open.
  await alice.locator("[name=login]").waitFor();
  await alice.context().addCookies(cookies);
  assert.equal(await status(alice), 401);
}

async function refusals(browser) {
  const page = await open(browser, "/");
  await button(page, BUTTON).click();
  await page.getByRole("link", { name: "Cancel" }).click();
  await text(page, "has refused the login");
  await button(page, BUTTON).click();
  await logIn(page, "mallory");
  await text(page, "The brokers do not accept the token");
  await inspect(page, "sign-on-refused");
  assert.equal(await status(page), 401);
}

/** A real code of one browser is useless in another one, and with another `state`. */
async function wrongState(browser) {
  const [first, second] = [await open(browser, "/login/start"), await open(browser, "/login/start")];
  const own = await first.context().cookies(baseURL);
  await first.context().clearCookies({ domain: "localhost" });
  const back = first.waitForRequest(/login\/callback/);
  await logIn(first, "alice");
  const callback = (await back).url();
  await text(first, "did not begin in this browser");
  await first.context().addCookies(own);
  for (const [page, url] of [[second, callback], [first, callback.replace("state=", "state=x")]]) {
    await page.goto(url);
    await text(page, "did not begin in this browser");
    assert.equal(await status(page), 401);
  }
  await first.goto(callback);
  await button(first, "Log out").waitFor();
}

async function idToken(browser) {
  const alice = await open(browser, "/login/start?to=/topics");
  await logIn(alice, "alice");
  await text(alice, "no topics that you may see");
  await text(alice, "ACLs know you as User:alice@example.com, Group:example.com.");
  await inspect(alice, "no-topics");
  await button(alice, "Account").click();
  await text(alice.getByRole("dialog"), "alice Noë");
  await inspect(alice, "account");
  // Bob's token outlives her first one.
  const bob = await open(browser, "/login/start?to=/topics");
  await logIn(bob, "bob");
  await expiry(bob);
  assert.equal(await operate(alice, { kind: "createTopics", topics: [{ name: "mail" }] }), 200);
}

async function main() {
  const browser = await chromium.launch({ executablePath });
  try {
    for (const step of token === "id" ? [idToken] : [rightsRenewalAndLogout, refusals, wrongState]) await step(browser);
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error.stack);
  process.exit(1);
});
