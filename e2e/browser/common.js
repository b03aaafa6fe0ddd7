'use strict';
// The parts that several scripts share. They get the site as JSON in their argument.
// STARLING_CONSOLE_SCREENSHOTS may name a directory for pictures of the pages.

const assert = require('node:assert/strict');
const net = require('node:net');
const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const { createInterface } = require('node:readline');
const { chromium } = require('playwright-core');

const site = JSON.parse(process.argv[2]);
const timeout = 120_000; // ms

// imapd runs a command on a node, and returns its output.
function imapd(node, args, input = '') {
  return execFileSync(site.binary, [...args, '--config', node.config], { input, encoding: 'utf8', stdio: 'pipe' });
}

// connect returns a client. Its method ask sends a text, and returns the next line that matches.
function connect(address) {
  const [host, port] = address.split(':');
  const socket = net.connect(Number(port), host).unref();
  const lines = createInterface(socket)[Symbol.asyncIterator]();
  async function ask(text, wanted) {
    socket.write(`${text}\r\n`);
    for (;;) {
      const { value, done } = await lines.next();
      assert.ok(!done, `the connection has ended after ${text}`);
      if (wanted.test(value)) return value;
    }
  }
  return { ask, closed: once(socket, 'close'), ok: async (text) => assert.match(await ask(`a ${text}`, /^a /), /^a OK/) };
}

// imap logs in. program is the name that the client tells.
async function imap(node, user, program, password = site.password) {
  const client = connect(node.imap);
  await client.ok(`ID ("name" "${program}")`);
  await client.ok(`LOGIN "${user}" "${password}"`);
  return client;
}

async function logIn(browser, node, user) {
  const context = await browser.newContext({ baseURL: node.console, locale: 'en-GB' });
  context.setDefaultTimeout(timeout);
  const page = await context.newPage();
  page.on('pageerror', (error) => assert.fail(error));
  await page.goto('/');
  await page.getByLabel('Mail address or login name').fill(user);
  await page.getByLabel('Password').fill(site.password);
  await press(page, 'Log in');
  return page;
}

// press presses a button, and waits for the next page.
async function press(page, name, within = page) {
  const loaded = page.waitForEvent('load');
  await within.getByRole('button', { name, exact: typeof name === 'string' }).first().click();
  await loaded;
}

async function sees(page, pattern) {
  assert.match(await page.locator('main').innerText(), pattern);
}

// fits checks that the page is not wider than any window.
async function fits(page, name) {
  const folder = process.env.STARLING_CONSOLE_SCREENSHOTS;
  for (const width of [360, 800, 1030, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    if (folder) await page.screenshot({ path: `${folder}/${name}-${width}.png`, fullPage: true });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} pixels`);
  }
}

async function main(steps) {
  // Chromium cannot run its sandbox as root.
  const browser = await chromium.launch({ executablePath: site.chromium, timeout, chromiumSandbox: process.getuid() !== 0,
    args: ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'] });
  try {
    await steps(browser);
  } catch (error) {
    console.error(error);
    process.exitCode = 1;
  } finally {
    await browser.close();
  }
}

module.exports = { site, imapd, connect, imap, logIn, press, sees, fits, main };
