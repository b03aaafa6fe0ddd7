'use strict';
// Uses the console as an administrator and as a user do, in a real browser.
// usage: node console.js BROWSER URL IMAP-HOST:PORT ADMINISTRATOR USER PASSWORD

const assert = require('node:assert/strict');
const net = require('node:net');
const { once } = require('node:events');
const { createInterface } = require('node:readline');
const { chromium } = require('playwright-core');

const [executablePath, url, imap, administrator, user, password] = process.argv.slice(2);
const timeout = 120_000; // ms

// logIn logs the user in by IMAP. The result has a promise that ends with the connection.
async function logIn(password) {
  const [host, port] = imap.split(':');
  const socket = net.connect(Number(port), host);
  const closed = once(socket, 'close');
  socket.write(`a LOGIN "${user}" "${password}"\r\n`);
  for await (const line of createInterface(socket)) {
    if (line.startsWith('a ')) {
      assert.match(line, /^a OK/);
      break;
    }
  }
  socket.resume();
  return { closed };
}

async function open(browser, name, options) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options });
  context.setDefaultTimeout(timeout);
  const page = await context.newPage();
  // Chromium reports faults of scripts here, and everything that the page's policy forbids.
  page.on('console', (message) => assert.notEqual(message.type(), 'error', message.text()));
  page.on('pageerror', (error) => assert.fail(error));
  await page.goto(url);
  await page.getByLabel('Mail address or login name').fill(name);
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
  return page;
}

// fitAll checks that no page of an administrator is wider than the window.
async function fitAll(page) {
  const links = await page.getByRole('navigation', { name: 'Pages' }).getByRole('link').all();
  const pages = await Promise.all(links.map((link) => link.getAttribute('href')));
  for (const path of [...pages, `/user?name=${user}`]) {
    await page.goto(url + path);
    for (const width of [360, 740, 800, 840, 1030, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${path} is wider than ${width} pixels`);
    }
  }
  await page.goto(url);
}

// selectHeading finds and selects a heading in one step, because an update of the page may replace it
// between two steps.
async function selectHeading(page, name) {
  await page.evaluate((name) => {
    const headings = [...document.querySelectorAll('#live :is(h1, h2, h3)')];
    getSelection().selectAllChildren(headings.find((heading) => heading.textContent === name));
  }, name);
}

async function administer(browser) {
  const page = await open(browser, administrator);
  await page.getByRole('link', { name: '0 connected clients' }).waitFor();
  await selectHeading(page, 'Nodes');
  await page.getByText('while you use or select something').waitFor();
  assert.equal(await page.evaluate(() => getSelection().toString()), 'Nodes');
  await page.evaluate(() => getSelection().empty());
  const phone = await logIn(password);
  await page.getByRole('link', { name: '1 connected client' }).waitFor(); // without loading the page again
  await fitAll(page);

  await page.getByRole('link', { name: 'Connections', exact: true }).click();
  await page.getByRole('button', { name: `End this connection of ${user}` }).click();
  await page.getByRole('button', { name: 'End the connection' }).click();
  await page.getByText('Ended: 1 connection.').waitFor();
  await phone.closed;
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByRole('heading', { name: 'Log in' }).waitFor();
}

// The user has a phone, and scripts are off.
async function manageDevices(browser) {
  const page = await open(browser, user, { viewport: { width: 390, height: 800 }, javaScriptEnabled: false });
  await page.getByLabel('Name of the device').fill('Tablet');
  await page.getByRole('button', { name: 'Create a password' }).click();
  const tablet = await logIn(await page.locator('code').innerText());
  await page.getByRole('link', { name: 'Done' }).click();
  await page.getByRole('button', { name: 'Revoke the password of Tablet' }).click();
  await page.getByRole('button', { name: 'Revoke' }).click();
  await page.getByText('The app password is revoked.').waitFor();
  await tablet.closed;
  const width = await page.locator('html').boundingBox();
  assert.equal(width.width, 390, 'the page is wider than the phone');
}

// The user adds two phones for notices, tests both, and removes the one that does not work.
async function getNotices(browser) {
  const page = await open(browser, user, { viewport: { width: 390, height: 800 }, javaScriptEnabled: false });
  const add = async (name, server, field, secret) => {
    await page.getByLabel('Name of the phone').fill(name);
    await page.getByLabel('App and server').selectOption({ index: server });
    await page.getByLabel(field).fill(secret);
    await page.getByLabel('<b>Work').check();
    await page.getByRole('button', { name: 'Add the phone' }).click();
    await page.getByText('The device is added.').waitFor();
    assert.ok(!(await page.content()).includes(secret), 'the page shows the secret');
    await page.getByRole('button', { name: `Send a test to ${name}` }).click();
  };
  await page.getByRole('row', { name: /Apple Mail/ }).getByText('<b>Work').waitFor();
  assert.equal(await page.getByLabel('Junk').count(), 0);
  await add('<i>Pixel', 0, 'Topic, for ntfy', 'k3x9-q7mw');
  await page.getByText('The test is sent.').waitFor();
  await add('Old phone', 1, 'Token, for Gotify', 'Adeleted');
  await page.getByText('the server answered 401 Unauthorized').waitFor();
  const list = await page.getByRole('region', { name: 'Push notifications' }).getByRole('table').boundingBox();
  assert.ok(list.x + list.width <= 390, 'the list is wider than the phone');
  await page.getByRole('button', { name: 'Remove Old phone' }).click();
  await page.getByRole('button', { name: 'Stop notifications' }).click();
  await page.getByText('The device is removed.').waitFor();
}

(async () => {
  // Chromium cannot run its sandbox as root.
  const browser = await chromium.launch({ executablePath, timeout, chromiumSandbox: process.getuid() !== 0,
    args: ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'] });
  try {
    await administer(browser);
    await manageDevices(browser);
    await getNotices(browser);
  } finally {
    await browser.close();
  }
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
