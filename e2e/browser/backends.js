'use strict';
// Operates a proxy whose backends have faults. In the pool "main", the first server never answers a mail.
// The pool "relayed" has one server, whose LMTP does not greet.

const assert = require('node:assert/strict');
const { site, imapd, connect, imap, logIn, press, sees, fits, main } = require('./common');

const [node] = site.nodes;
const servers = () => JSON.parse(imapd(node, ['upstream', 'list', '--json'])).servers;
const [hanging, healthy, relayed] = servers().map((server) => `${server.upstream}/${server.address}`);

async function askToMove(page, user, server) {
  await page.goto(`/servers?user=${user}`);
  await page.getByLabel('Move to').selectOption(server);
  await press(page, 'Move');
}

async function nameTheService(page) {
  await page.goto('/');
  await page.getByRole('row').filter({ hasText: relayed }).getByText('lmtp unreachable').waitFor();
  await page.goto('/servers');
  await sees(page, /lmtp is unreachable for[^]*Remedy/);
  assert.match(imapd(node, ['upstream', 'list']), /relayed\/.*lmtp unreachable/);
}

async function showRelayedUser(page) {
  const client = await imap(node, 'cat', 'Phone');
  await page.goto('/user?name=cat');
  await sees(page, /One for each IMAP client/);
  await client.ok('SELECT INBOX');
  await page.reload();
  assert.equal(await page.locator('[data-label="Last change"]').innerText(), '–');
  assert.doesNotMatch(imapd(node, ['who', 'cat']), /none yet/);
  await fits(page, 'relayed-user');
  await press(page, 'End all connections');
  await sees(page, /lock the user on the backend/);
}

async function findAndMove(page) {
  await askToMove(page, 'ann', relayed);
  await sees(page, /No mail is copied/);
  await askToMove(page, 'ann', '');
  await press(page, 'Move the user');
  await sees(page, /The user stays on/);

  imapd(node, ['upstream', 'move', 'ann', hanging]);
  await page.getByText(`because an administrator has chosen ${hanging}`).waitFor(); // without loading the page again
  await page.reload();
  assert.equal(await page.getByLabel('Move to').inputValue(), hanging);
}

async function moveFromUnansweredWork(page) {
  const mta = connect(node.lmtp);
  await mta.ask('LHLO test\r\nMAIL FROM:<>\r\nRCPT TO:<ann@example.org>\r\nDATA', /^354/);
  mta.ask('Subject: late\r\n\r\nText.\r\n.', /^\d/).catch(() => {}); // it gets no answer
  const finding = page.locator('.finding', { hasText: 'Waiting' });
  await finding.getByRole('link', { name: 'ann@example.org' }).waitFor();
  assert.match(await finding.innerText(), /Remedy[^]*kill -9/);

  await askToMove(page, 'ann', healthy);
  await sees(page, /First stop it with "kill -9"/);
  await press(page, 'Move the user');
  await sees(page, /the user can be on two backends/);
  assert.doesNotMatch(await page.locator('main').innerText(), /The user stays/);
  await fits(page, 'moved-from-unanswered-work');
}

async function keepDown(page) {
  await press(page, `Drain ${hanging}`);
  imapd(node, ['upstream', 'down', hanging]);
  await press(page, 'Drain');
  await sees(page, /nothing was changed/);
  assert.equal(servers()[0].state, 'down');
}

main(async (browser) => {
  const page = await logIn(browser, node, 'root');
  await nameTheService(page);
  await showRelayedUser(page);
  await findAndMove(page);
  await moveFromUnansweredWork(page);
  await keepDown(page);
  await page.goto('/commands');
  await sees(page, /counts only finished commands/);
  await fits(page, 'commands');
});
