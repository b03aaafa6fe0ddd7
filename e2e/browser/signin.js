'use strict';
// Signs a user in at the provider of e2e/oidc in a real browser, and prints the text of the last page.
// usage: node signin.js BROWSER URL USER SCREENSHOT

const { chromium } = require('playwright-core');

const [executablePath, url, user, screenshot] = process.argv.slice(2);
const timeout = 120_000; // ms

async function main() {
  const args = ['--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1']; // no other machine
  const browser = await chromium.launch({ executablePath, args });
  try {
    const page = await browser.newPage({ viewport: { width: 900, height: 500 } });
    page.setDefaultTimeout(timeout);
    await page.goto(url);
    await page.locator('[name=login]').fill(user);
    await page.locator('[name=password]').fill('any');
    await page.getByRole('button', { name: 'Sign-in' }).click();
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByText('You can close this page').waitFor();
    await page.screenshot({ path: screenshot });
    console.log(await page.locator('main').innerText());
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
