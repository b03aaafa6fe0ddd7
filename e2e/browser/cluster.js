'use strict';
// Operates three proxies in front of a pool from the console of the first, and compares its pages with
// the commands. The webhook refuses all events.

const assert = require('node:assert/strict');
const { site, imapd, connect, imap, logIn, press, sees, fits, main } = require('./common');

const [n1, n2, n3] = site.nodes;
const json = (node, ...args) => JSON.parse(imapd(node, [...args, '--json']));
const row = (page, text) => page.getByRole('row').filter({ hasText: text });

// cells returns some columns of a table, as a sorted list of lines.
function cells(page, table, ...labels) {
  return page.evaluate(([table, labels]) => [...document.querySelectorAll(`${table} tbody tr`)].map((tr) => {
    const values = labels.map((label) => tr.querySelector(`[data-label="${label}"]`));
    return [tr.firstElementChild, ...values].map((cell) => cell.innerText.trim().replace(/\s+/g, ' ')).join(' ');
  }).sort(), [table, labels]);
}

// eventually repeats a check, without reloading the page.
async function eventually(page, check) {
  const deadline = Date.now() + 60_000;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await page.waitForTimeout(500);
  }
}

async function endOneClient(page) {
  const clients = [await imap(n1, 'ann', 'Desktop'), await imap(n2, 'ann', 'Tablet')];
  const phone = await imap(n1, 'ann', 'Phone');
  await page.goto('/connections?user=+an+');
  await row(page, 'Phone').getByRole('button').hover();
  clients.push(await imap(n3, 'ann', 'Watch')); // would take the first row
  await page.getByText('while you use or select something').waitFor();
  const loaded = page.waitForEvent('load');
  await page.mouse.down();
  await page.mouse.up();
  await loaded;
  await sees(page, /End the connection of ann\S* from 127\.0\.0\.1 \(Phone, session/);
  await press(page, 'End the connection');
  await sees(page, /Ended: 1 connection/);
  await phone.closed;
  for (const client of clients) {
    await client.ok('SELECT INBOX');
  }
  return clients;
}

async function makeDeadLetters(page) {
  for (const [node, user] of [[n2, 'bob'], [n3, 'cat']]) {
    const client = await imap(node, user, 'Desktop');
    await client.ok('SELECT INBOX');
    await client.ok('APPEND INBOX {14+}\r\nSubject: x\r\n\r\n');
    await eventually(page, () => assert.equal(json(node, 'events', 'dead', 'list').length, 1));
    await client.ok('LOGOUT');
  }
  imapd(n3, ['events', 'pause', 'webhook:crm']);
}

// holdByPOP3 returns the name of the server on which a user has only a POP3 session.
async function holdByPOP3() {
  const client = connect(n2.pop3);
  await client.ask(`USER dan\r\nPASS ${site.password}`, /Logged in/);
  const server = json(n1, 'upstream', 'map', 'dan');
  return `${server.upstream}/${server.address}`;
}

async function comparePages(page) {
  await page.goto('/servers');
  await eventually(page, async () => {
    const servers = json(n1, 'upstream', 'list').servers;
    const want = servers.map((s) => `${s.upstream}/${s.address} ${s.state === 'up' ? 'ok' : s.state} ${s.weight} ${s.users}`);
    assert.deepEqual(await cells(page, 'table', 'State', 'Weight', 'Users'), want.sort());
  });
  await fits(page, 'backends');

  await page.goto('/connections');
  await eventually(page, async () => {
    const want = json(n1, 'who').connections.map((c) => `${c.user} ${c.node}`);
    assert.deepEqual(await cells(page, 'table', 'Node'), want.sort());
  });

  await page.goto('/events');
  await eventually(page, async () => {
    const groups = site.nodes.flatMap((n) => json(n, 'events', 'groups').map((g) => `${g.name} ${n.name} ${g.behind} ${g.dead}`));
    assert.deepEqual(await cells(page, '#receivers ~ table', 'Node', 'Queued, all kinds', 'Dead letters'), groups.sort());
    const dead = site.nodes.flatMap((n) => json(n, 'events', 'dead', 'list').map((d) => `${d.event.kind} #${d.id} ${n.name} ${d.event.user} INBOX`));
    assert.deepEqual(await cells(page, '#dead ~ table', 'Node', 'User'), dead.sort());
  });
  await fits(page, 'webhooks');

  await page.goto('/');
  await eventually(page, async () => {
    const status = JSON.parse(outputOf(() => imapd(n1, ['status', '--json'])));
    assert.deepEqual(await page.locator('.findings h3 bdi').allInnerTexts(), status.problems.map((p) => p.text));
    assert.deepEqual(await cells(page, '#nodes ~ table', 'Clients'), status.nodes.map((n) => `${n.name} ${n.clients}`));
    const backends = status.backends.map((b) => `${b.name} ${b.state} ${b.users}`);
    assert.deepEqual(await cells(page, '#backends ~ table', 'State', 'IMAP users'), backends.sort());
  });
}

// outputOf returns the output of a command, whatever its exit code.
function outputOf(command) {
  try {
    return command();
  } catch (error) {
    return error.stdout;
  }
}

async function actOnOneNode(page) {
  await page.goto('/events');
  await press(page, /Delete event .* on n2/);
  await sees(page, /Delete dead letter upstream:1 of webhook:crm on node n2\?/);
  await press(page, 'Delete');
  assert.deepEqual([n2, n3].map((n) => json(n, 'events', 'dead', 'list').length), [0, 1]);
  await press(page, 'Resume webhook:crm on n3');
  await press(page, 'Resume');
  assert.equal(json(n3, 'events', 'groups')[0].paused, false);
}

// A silent other node must not make the page look out of date, but its own node must.
async function hang(page) {
  const limit = { timeout: 15_000 };
  await page.goto('/');
  process.kill(n3.pid, 'SIGSTOP');
  try {
    await row(page, /n3\s*(no answer|missing)/).waitFor(limit);
    await row(page, /n3\s*missing/).waitFor();
    await fits(page, 'missing-node');
    assert.equal(await page.locator('#stale').innerText(), '');
    await page.goto('/user?name=dan@example.org');
    await sees(page, /No answer from n3, so their connections are not shown/);
    await page.goto('/events');
    await sees(page, /No answer from n3/);
  } finally {
    process.kill(n3.pid, 'SIGCONT');
  }
  await page.getByText('No answer from n3').waitFor({ state: 'detached' });

  await page.goto('/');
  const warning = page.getByRole('alert').filter({ hasText: 'out of date' });
  process.kill(n1.pid, 'SIGSTOP');
  try {
    await warning.waitFor(limit);
    await fits(page, 'out-of-date');
  } finally {
    process.kill(n1.pid, 'SIGCONT');
  }
  await warning.waitFor({ state: 'detached', ...limit });
}

async function takeDownTheLastServer(page, draining) {
  await page.goto('/servers');
  await press(page, `Take ${draining} out of use`);
  assert.doesNotMatch(await page.locator('main').innerText(), /last working/);
  await press(page, 'Take it out of use');
  await press(page, /^Drain /);
  await sees(page, /last working backend.*will be disconnected/);
  await page.goto('/servers');
  await press(page, /^Take .* out of use/);
  await sees(page, /last working backend.*will be disconnected/);
  await press(page, 'Take it out of use');
  await page.locator('.notice.wrong', { hasText: 'cannot log in' }).waitFor();
  await page.getByRole('searchbox').fill(' eve ');
  await press(page, 'Find');
  await sees(page, /Backends[^]*No backend of the user's pool is in use/);
}

main(async (browser) => {
  const page = await logIn(browser, n1, 'root');
  await endOneClient(page);
  await makeDeadLetters(page);
  await page.goto('/servers');
  const server = await holdByPOP3();
  await press(page, `Drain ${server}`);
  await press(page, 'Drain');
  await comparePages(page);
  await actOnOneNode(page);
  await takeDownTheLastServer(page, server);
  await hang(page);
});
