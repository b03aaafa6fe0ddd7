'use strict';
// Uses the consoles of two nodes behind one address, which alternates between them for pages and for forms.

const assert = require('node:assert/strict');
const { site, imapd, imap, logIn, press, sees, main } = require('./common');

const [n1, n2] = site.nodes;
const root = 'root@example.org';
const ann = 'ann@example.org';

main(async (browser) => {
  imapd(n1, ['user', 'add', root, '--password-stdin', '--admin'], `${site.password}\n`);
  const page = await logIn(browser, n1, root);
  await page.goto('/users');
  await page.getByLabel('Mail address').fill(ann);
  await press(page, 'Add');
  await press(page, 'Add the user');
  const password = await page.locator('code').innerText();
  await page.reload();
  assert.equal(await page.locator('code').innerText(), password);

  const clients = [await imap(n1, ann, 'Desktop', password), await imap(n2, ann, 'Phone', password)];
  await page.goto(`/user?name=${ann}`);
  await sees(page, /2 connections/);
  await press(page, 'End all connections');
  await press(page, 'End all connections');
  await sees(page, /Ended: 2 connections/);
  await Promise.all(clients.map((client) => client.closed));

  // The same confirmation reaches both nodes.
  await press(page, 'Remove');
  const form = await page.locator('main form').evaluate((f) => Object.fromEntries(new FormData(f, f.querySelector('button'))));
  for (let i = 0; i < 2; i++) {
    const response = await page.request.post('/do', { form, maxRedirects: 0 });
    assert.equal(response.status(), 303);
    await page.goto('/users');
    assert.match(await page.getByRole('status').filter({ hasText: ann }).innerText(), /is removed/);
  }

  const cookies = await page.context().cookies();
  await press(page, 'Log out');
  for (let i = 0; i < 2; i++) {
    await page.context().addCookies(cookies);
    await page.goto('/users');
    assert.match(await page.title(), /^Log in/);
  }
});
