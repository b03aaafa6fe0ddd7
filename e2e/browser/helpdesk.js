'use strict';
// Does a help desk's work in the console of a node with a store, and checks the effect of each button.

const assert = require('node:assert/strict');
const { site, imapd, imap, logIn, press, sees, fits, main } = require('./common');

const [node] = site.nodes;
const root = 'root@example.org';
const ann = 'ann@example.org';

function addUser(name, ...flags) {
  imapd(node, ['user', 'add', name, '--password-stdin', ...flags], `${site.password}\n`);
}

async function restoreTheRightAccount(page) {
  addUser(ann);
  imapd(node, ['user', 'aliases', ann, 'sales@example.org', 'info@example.org']);
  imapd(node, ['user', 'aliases', root, '*@example.org']);
  imapd(node, ['deliver', ann], 'Subject: old\n\nText.\n');
  await page.goto(`/user?name=${ann}`);
  await press(page, 'Remove the alias info@example.org');
  await sees(page, /Mail for info@example.org then goes to root@example.org/);
  await press(page, 'Remove the alias');
  await press(page, 'Remove');
  await sees(page, /Mail for ann@example.org and sales@example.org then goes to root@example.org/);
  await press(page, 'Remove the user');

  await page.getByLabel('Mail address').fill(ann);
  await page.getByLabel('Aliases').fill(root);
  await press(page, 'Add');
  await page.locator('#aliases:focus').waitFor();
  await fits(page, 'form-error');
  await page.getByLabel('Aliases').fill('');
  await press(page, 'Add');
  await sees(page, /A removed user had this name: ann@example.org \(removed at .* with 1 message/);
  await press(page, 'Add the user');
  imapd(node, ['user', 'remove', ann]);
  addUser('bob@example.org');
  imapd(node, ['user', 'aliases', 'bob@example.org', 'sales@example.org']);

  await page.goto('/users?search=ann');
  await press(page, `Restore ${ann}`);
  await fits(page, 'question');
  await press(page, 'Restore the user');
  await sees(page, /is restored.*Mail for sales@example.org still goes to bob@example.org/);
  const client = await imap(node, ann, 'Phone');
  assert.match(await client.ask('a STATUS INBOX (MESSAGES)', /STATUS/), /MESSAGES 1/);
}

function restoreByCommand() {
  imapd(node, ['user', 'remove', 'bob@example.org']);
  addUser('bob@example.org');
  imapd(node, ['user', 'remove', 'bob@example.org']);
  const first = JSON.parse(imapd(node, ['user', 'removed', '--json'])).find((user) => user.name === 'bob@example.org');
  assert.match(imapd(node, ['user', 'restore', first.name, '--id', first.id]), /aliases: sales@example.org/);
}

async function revokeAppPassword(browser, page) {
  const own = await logIn(browser, node, ann);
  await own.getByLabel('Name of the device').fill('📱'.repeat(20) + 'W'.repeat(80));
  await own.getByLabel('Allowed').selectOption('All of IMAP, but no sending');
  await press(own, 'Create a password');
  const device = await imap(node, ann, 'X'.repeat(200), await own.locator('code').innerText());
  await device.ok(`CREATE ${'Y'.repeat(200)}`);
  await device.ok('SELECT INBOX');
  await device.ok(`MOVE 1 ${'Y'.repeat(200)}`);
  await device.ok(`SELECT ${'Y'.repeat(200)}`);
  await device.ok('STORE 1 +FLAGS \\Deleted');
  await device.ok('EXPUNGE');
  await own.goto('/account');
  await sees(own, /W all of IMAP, but no sending/);
  await fits(own, 'account');
  await own.goto('/deleted');
  await fits(own, 'deleted');
  await press(own, /Restore all/);
  await sees(own, /Restored: 1 message/);

  for (const [name, path] of [['connections', '/connections'], ['mail', `/mail?name=${ann}`], ['user', `/user?name=${ann}`]]) {
    await page.goto(path);
    await fits(page, name);
  }
  await press(page, /Revoke the password of/);
  await fits(page, 'long-question');
  await press(page, 'Revoke');
  await device.closed;
}

async function reloadPassword(page) {
  await press(page, 'New password');
  await press(page, 'Generate a new password');
  const password = await page.locator('code').innerText();
  const client = await imap(node, ann, 'Phone', password);
  await page.reload();
  assert.equal(await page.locator('code').innerText(), password);
  await client.ok('NOOP');
  imapd(node, ['user', 'passwd', ann, '--password-stdin'], `${site.password}\n`);
  await page.reload();
  await sees(page, /was changed meanwhile/);
  await imap(node, ann, 'Phone');
}

// After Back, the browser must not offer to send a form again.
async function goBack(page) {
  await page.goto(`/user?name=${ann}`);
  await page.getByLabel('An alternative name').fill(root);
  await press(page, 'Add alias');
  await sees(page, /is taken/);
  await page.getByLabel('An alternative name').fill('pepe@example,org');
  await press(page, 'Add alias');
  const names = await page.locator('main li').allInnerTexts();
  assert.deepEqual(names.map((name) => name.replace('@localhost', '')), ['pepe@example', 'org']);
  await press(page, 'Add the alias');
  for (const step of ['the question', 'the form with the error']) {
    await page.goBack();
    await page.reload();
    assert.equal(await page.locator('h1').innerText(), ann, step);
    await sees(page, /pepe@example/);
  }
}

async function keepTheSearch(page) {
  addUser('cat@example.org');
  await imap(node, 'cat@example.org', 'Desktop');
  const phone = await imap(node, 'cat@example.org', 'Phone');
  await page.goto('/connections?user=cat');
  await press(page, /End this connection/);
  await page.getByRole('link', { name: 'Cancel' }).click();
  await page.getByText('2 connections').waitFor();
  await press(page, /End this connection/, page.getByRole('row').filter({ hasText: 'Phone' }));
  await press(page, 'End the connection');
  await phone.closed;
  assert.equal(await page.getByLabel('User, or part of a name').inputValue(), 'cat');
  await sees(page, /Desktop/);
}

async function confirmTooLate(page) {
  const dan = 'dan@example.org';
  addUser(dan);
  imapd(node, ['user', 'remove', dan]);
  const first = JSON.parse(imapd(node, ['user', 'removed', '--json'])).find((user) => user.name === dan);
  addUser(dan);
  await page.goto(`/user?name=${dan}`);
  await press(page, 'Remove');
  imapd(node, ['user', 'remove', dan]);
  imapd(node, ['user', 'restore', dan, '--id', first.id]);
  await press(page, 'Remove the user');
  await sees(page, /belongs to another account/);

  imapd(node, ['user', 'rename', dan, 'daniel@example.org']);
  await press(page, 'Remove');
  await sees(page, /was renamed to daniel@example.org/);
  await imap(node, 'daniel@example.org', 'Phone');
}

async function restoreWithoutDuplicates(page) {
  const eve = 'eve@example.org';
  addUser(eve);
  for (const subject of ['one', 'two']) imapd(node, ['deliver', eve], `Subject: ${subject}\n\nText.\n`);
  const client = await imap(node, eve, 'Phone');
  for (const command of ['SELECT INBOX', 'COPY 1:2 Trash', 'STORE 1:2 +FLAGS \\Deleted', 'EXPUNGE', 'SELECT Trash', 'COPY 1:2 INBOX']) {
    await client.ok(command);
  }
  await page.goto(`/deleted?name=${eve}`);
  await sees(page, /No mail is lost/);
  assert.match(await client.ask('a STATUS INBOX (MESSAGES)', /STATUS/), /MESSAGES 2/);
}

// countMail returns the number of messages in all mailboxes of a client's account.
async function countMail(client, mailboxes) {
  let sum = 0;
  for (const mailbox of mailboxes) {
    const [, messages] = (await client.ask(`s STATUS ${mailbox} (MESSAGES)`, /STATUS.*MESSAGES/)).match(/MESSAGES (\d+)/);
    sum += Number(messages);
  }
  return sum;
}

async function restoreOnlyLostMail(page) {
  const fay = 'fay@example.org';
  const mailboxes = ['INBOX', 'Filed', 'Archive', 'Trash', 'Junk', 'Sent', 'Drafts'];
  addUser(fay);
  imapd(node, ['quota', 'set', fay, '--storage', '2MiB', '--messages', '250']);
  const client = await imap(node, fay, 'Desktop');
  const mails = Array.from({ length: 250 }, (_, i) => `Subject: mail ${i}\r\n\r\nText.\r\n`);
  await client.ok(`APPEND INBOX ${mails.map((mail) => `{${mail.length}+}\r\n${mail}`).join(' ')}`);
  for (const path of ['/users?search=fay', `/user?name=${fay}`]) {
    await page.goto(path);
    await sees(page, /limit of 250 messages reached/);
    await fits(page, `full-${path.match(/\w+/)}`);
  }

  imapd(node, ['quota', 'set', fay, '--messages', 'none']);
  for (const command of ['CREATE Filed', 'SELECT INBOX', 'COPY 1:249 Filed', 'STORE 1:250 +FLAGS.SILENT \\Deleted', 'CLOSE']) {
    await client.ok(command);
  }
  await page.goto(`/deleted?name=${fay}`);
  await press(page, 'Restore all deleted messages of INBOX');
  await sees(page, /Restored: 1 message, to INBOX.*Not listed: 249 duplicates/s);
  assert.equal(await countMail(client, mailboxes), 250);
  await page.goto(`/deleted?name=${fay}&copies=yes`);
  await sees(page, /still in Filed.*Page 1 of 2/s);
  await fits(page, 'copies');
  await press(page, 'Restore all deleted messages of INBOX');
  assert.equal(await countMail(client, mailboxes), 499);
}

async function confirmAsAnotherUser(browser) {
  const [gus, hal] = ['gus@example.org', 'hal@example.org'];
  for (const user of [gus, hal]) {
    addUser(user);
    imapd(node, ['user', 'app-password', 'add', user, '--name', 'Phone']);
  }
  const first = await logIn(browser, node, gus);
  await press(first, 'Revoke the password of Phone');
  const second = await first.context().newPage();
  await second.goto('/login');
  await second.getByLabel('Mail address or login name').fill(hal);
  await second.getByLabel('Password').fill(site.password);
  await press(second, 'Log in');
  await press(first, 'Revoke');
  await sees(first, /belongs to another account/);
  for (const user of [gus, hal]) {
    assert.match(imapd(node, ['user', 'app-password', 'list', user]), /Phone/);
  }
}

async function longNames(page) {
  const name = `${'n'.repeat(64)}@${'d'.repeat(60)}.${'e'.repeat(60)}.example`;
  addUser(name);
  imapd(node, ['user', 'aliases', name, `a${name.slice(1)}`]);
  await imap(node, name, 'Phone');
  for (const path of ['/users', `/user?name=${name}`, '/connections']) {
    await page.goto(path);
    await fits(page, `long-${path.match(/\w+/)}`);
  }
}

main(async (browser) => {
  addUser(root, '--admin');
  const page = await logIn(browser, node, root);
  await restoreTheRightAccount(page);
  restoreByCommand();
  await revokeAppPassword(browser, page);
  await reloadPassword(page);
  await goBack(page);
  await keepTheSearch(page);
  await confirmTooLate(page);
  await restoreWithoutDuplicates(page);
  await restoreOnlyLostMail(page);
  await confirmAsAnotherUser(browser);
  await longNames(page);
});
