'use strict';
// Uses a mailbox through the libraries imapflow and node-imap.
// usage: node client.js HOST PORT USER PASSWORD

const assert = require('node:assert/strict');
const { once } = require('node:events');
const util = require('node:util');
const { ImapFlow } = require('imapflow');

// node-imap needs this function for the date of an APPEND, and Node.js no longer has it.
util.isDate = util.types.isDate;
const Imap = require('imap');

const [host, port, user, password] = process.argv.slice(2);
const folder = 'Köln 100% *new*';
const message = (subject) => `From: Ann <ann@example.org>\r\nSubject: ${subject}\r\nMessage-ID: <${subject}@x.example>\r\n\r\nGrüße\r\n`;

async function withNodeImap() {
  const imap = new Imap({ host, port: Number(port), user, password });
  imap.connect();
  await once(imap, 'ready');
  const call = (name, ...args) => util.promisify(imap[name]).apply(imap, args);

  await call('addBox', folder);
  // node-imap writes the first nine days of a month with one digit.
  await call('append', message('one'), { mailbox: folder, date: new Date(2025, 1, 3, 12), flags: ['Seen'] });
  const answer = message('two').replace('\r\n\r\n', '\r\nIn-Reply-To: <one@x.example>\r\n\r\n');
  await call('append', answer, { mailbox: folder, date: new Date(2025, 1, 13, 12) });
  assert.equal((await call('openBox', folder, false)).messages.total, 2);
  assert.deepEqual(await call('search', [['BODY', 'Grüße'], ['SINCE', new Date(2025, 1, 4)]]), [2]);
  assert.deepEqual(await call('sort', ['-ARRIVAL'], ['ALL']), [2, 1]);
  assert.deepEqual(await call('sort', ['SUBJECT', '-DATE'], [['SUBJECT', 'o']]), [1, 2]);
  assert.deepEqual(await call('thread', 'REFERENCES', ['ALL']), [[1, 2]]);
  await call('addKeywords', 1, '$Forwarded');
  assert.deepEqual(await call('search', [['KEYWORD', '$Forwarded']]), [1]);

  const fetched = imap.fetch('1:*', { bodies: 'HEADER.FIELDS (SUBJECT)', struct: true });
  const dates = [];
  fetched.on('message', (m) => m.once('attributes', (a) => dates.push(a.date.getDate())));
  await once(fetched, 'end');
  assert.deepEqual(dates, [3, 13]);
  imap.end();
  await once(imap, 'close');
}

async function withImapFlow() {
  const options = { host, port: Number(port), secure: false, auth: { user, pass: password }, logger: false, tls: { rejectUnauthorized: false } };
  const client = new ImapFlow(options);
  const other = new ImapFlow(options);
  await Promise.all([client.connect(), other.connect()]);

  const found = (await client.list({ statusQuery: { messages: true, unseen: true } })).find((m) => m.path === folder);
  assert.deepEqual([found.status.messages, found.status.unseen], [2, 1]);
  await client.mailboxOpen(folder);
  const first = await client.fetchOne('1', { envelope: true, internalDate: true, flags: true, bodyStructure: true, source: true });
  assert.equal(first.envelope.from[0].address, 'ann@example.org');
  assert.equal(first.source.toString(), message('one'));
  assert.deepEqual([...first.flags].sort(), ['$Forwarded', '\\Seen']);
  const anyOf = Array.from({ length: 300 }, (_, i) => ({ header: { 'Message-ID': `<${i}@x.example>` } }));
  assert.deepEqual(await client.search({ or: [...anyOf, { header: { 'Message-ID': '<two@x.example>' } }] }, { uid: true }), [2]);
  assert.deepEqual(await client.search({ body: 'Grüße', unKeyword: '$Forwarded' }), [2]);

  // The client in IDLE is notified of a message appended by another connection.
  const news = once(client, 'exists');
  const idle = client.idle();
  await other.append(folder, message('three'), ['\\Flagged'], new Date(2025, 2, 3));
  assert.equal((await news)[0].count, 3);
  await client.noop();
  await idle;

  await client.messageMove('1:2', 'INBOX');
  assert.equal((await client.status('INBOX', { messages: true })).messages, 2);
  assert.equal(client.mailbox.exists, 1);
  assert.equal((await client.getQuota('INBOX')).storage, undefined); // no quota, so no figures
  await client.mailboxClose();
  await client.mailboxDelete(folder);
  await Promise.all([client.logout(), other.logout()]);
}

withNodeImap().then(withImapFlow).catch((err) => {
  console.error(err);
  process.exit(1);
});
