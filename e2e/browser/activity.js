'use strict';
// Watches the overview of "imapd demo" in a real browser. With a file name, it also takes a screenshot.
// usage: node activity.js BROWSER store|proxy URL ADMINISTRATOR PASSWORD [SCREENSHOT]

const assert = require('node:assert/strict');
const { chromium } = require('playwright-core');

const [executablePath, kind, url, administrator, password, screenshot] = process.argv.slice(2);
const timeout = 180_000; // ms

async function logIn(page, password) {
  await page.getByLabel('Mail address or login name').fill(administrator);
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
}

// On a busy machine, queues and long latencies widen the table of events, which may then scroll.
function fitsWhenQuiet(box) {
  for (const queue of box.querySelectorAll('.badge.warning')) {
    queue.remove();
  }
  for (const latency of box.querySelectorAll('small')) {
    latency.textContent = '0.25 ms';
  }
  return box.scrollWidth <= box.clientWidth;
}

// The list fills without loading the page again, and has nothing of the mail.
async function watchDeliveries(page) {
  const list = page.getByRole('region', { name: 'Live activity' });
  const delivery = /sales@localhost\s+Delivery on n\d\s+2 clients notified on n2 and n3\s+[\d.]+ m?s/;
  await list.getByRole('listitem').filter({ hasText: delivery }).first().waitFor();
  assert.doesNotMatch(await list.innerText(), /Sample|INBOX/);
  for (const name of ['deliveries/s', 'events/s', 'notifications/s']) {
    await page.getByText(new RegExp(`^[\\d.]*[1-9][\\d.]* ${name}`)).waitFor();
  }
  for (const width of [360, 780, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `the overview is wider than ${width} pixels`);
    const matrix = page.locator('.scroll:has(.matrix)');
    assert.ok(await matrix.evaluate(fitsWhenQuiet), `the events between nodes are cut off at ${width} pixels`);
  }
}

// The notes about clients stay unfolded while the page is updated.
async function unfoldNotes(page) {
  await page.getByText(/about individual clients: .*refused logins/).click(); // a busy machine adds slow logins
  await page.evaluate(() => document.getElementById('live').classList.add('seen'));
  await page.locator('#live:not(.seen)').waitFor();
  assert.ok(await page.getByText('has had 1 refused login').isVisible(), 'the update has folded the notes');
  await page.locator('summary').click();
}

// takeScreenshot waits until the charts have some columns, and the list shows mostly deliveries. A
// STORE just before an EXPUNGE may have no notification of its own, which would confuse the reader.
async function takeScreenshot(page) {
  await page.locator('.chart').first().locator('rect').nth(11).waitFor();
  await page.waitForFunction(() => {
    const deliveries = document.querySelectorAll('.activity .good').length;
    return deliveries >= 4 && !document.body.innerText.includes('no client notified');
  });
  await page.screenshot({ path: screenshot, fullPage: true });
}

(async () => {
  // Chromium cannot run its sandbox as root.
  const browser = await chromium.launch({ executablePath, timeout, chromiumSandbox: process.getuid() !== 0,
    args: ['--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'] });
  try {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, locale: 'en-GB' });
    context.setDefaultTimeout(timeout);
    const page = await context.newPage();
    page.on('pageerror', (error) => assert.fail(error));
    await page.goto(url);
    await logIn(page, 'mistyped');
    await page.getByText('The name or the password is wrong.').waitFor();
    await logIn(page, password);
    await watchDeliveries(page);
    if (kind === 'store') await unfoldNotes(page); // a proxy's administrator is not a mail user, and gets no note
    if (screenshot) await takeScreenshot(page);
  } finally {
    await browser.close();
  }
})().catch((error) => {
  console.error(error);
  process.exit(1);
});
