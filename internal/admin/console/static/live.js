'use strict';
// Shows times in the time zone of the browser, and updates the element with the id "live" every few
// seconds. Without this script, times are in UTC, and the values change when the page is reloaded.

// All times are in ms. A node waits five seconds for a silent one, and that must not outdate the page.
const minPause = 2000;
const maxPause = 4000;
const answerLimit = 12_000;
const maxAge = 13_000;

let answered = Date.now(); // when the server last sent the page
let shown = answered; // when it sent the version that the reader sees

function showLocalTimes(root) {
  for (const time of root.querySelectorAll('time')) {
    time.title = time.textContent;
    const style = time.classList.contains('clock') ? { timeStyle: 'medium' } : { dateStyle: 'medium', timeStyle: 'short' };
    time.textContent = new Date(time.dateTime).toLocaleString([], style);
  }
}

// inUse reports whether the reader would lose something by a new version of an element: the focus of the
// keyboard, selected text, or the button under the pointer.
function inUse(old, live) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && selection.containsNode(old, true);
  const successors = live.querySelectorAll('form');
  const isReplaced = (form, i) => form.querySelector('button:hover') && !form.isEqualNode(successors[i] ?? null);
  return old.contains(document.activeElement) || isSelected || [...old.querySelectorAll('form')].some(isReplaced);
}

// keepUnfolded opens those parts of a new version that the reader has opened in the old one.
function keepUnfolded(old, live) {
  for (const details of old.querySelectorAll('details[open]')) {
    live.querySelector(`#${details.id}`)?.setAttribute('open', '');
  }
}

// The result of a search lies outside of "live", between forms whose entries must stay.
function updateFound(page) {
  const old = document.getElementById('found');
  const found = page.getElementById('found');
  if (old && !old.isEqualNode(found)) old.replaceWith(found);
}

async function update() {
  const answer = await fetch(location.href, { headers: { 'X-Live': 'yes' }, signal: AbortSignal.timeout(answerLimit) });
  if (answer.redirected) { // the login has ended
    location.reload();
    return;
  }
  const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
  const live = page.getElementById('live');
  if (!live) throw new Error('the server has a problem');
  answered = Date.now();
  const old = document.getElementById('live');
  showLocalTimes(live);
  keepUnfolded(old, live);
  const isPaused = inUse(old, live);
  if (!isPaused) {
    old.replaceWith(live);
    updateFound(page);
    shown = answered;
  }
  showPaused(isPaused);
}

function setText(id, text) {
  const element = document.getElementById(id);
  if (element.textContent !== text) element.textContent = text; // screen readers announce each change
}

// The note floats above the page, so that it moves no button away from the pointer.
function showPaused(isPaused) {
  const since = new Date(shown).toLocaleTimeString();
  const text = `This page is out of date: it shows the state of ${since} while you use or select something.`;
  setText('paused', isPaused ? text : '');
}

async function keepUpdating() {
  let pause = minPause;
  if (!document.hidden) {
    const began = performance.now();
    try {
      await update();
      const spared = 10 * (performance.now() - began); // so that a large cluster is not busy with this page
      pause = Math.min(Math.max(minPause, spared), maxPause);
      showStale(false);
    } catch {
      showStale(true);
    }
  }
  setTimeout(keepUpdating, pause);
}

function showStale(isStale) {
  const since = new Date(answered).toLocaleTimeString();
  const text = isStale ? `This page is out of date: no answer from the server since ${since}.` : '';
  setText('stale', text);
  document.getElementById('live').classList.toggle('stale', isStale);
}

// A request to a node that hangs does not fail, so the age is checked by itself.
function checkAge() {
  if (Date.now() - answered > maxAge) showStale(true);
}

// After a click, a summary would keep the focus and so stop the updates. With the keyboard, detail is 0.
addEventListener('click', (event) => {
  if (event.detail > 0) event.target.closest('summary')?.blur();
});

// offerWholePage shows the check box that selects all messages, which needs this script.
function offerWholePage(paragraph) {
  const all = paragraph.querySelector('input');
  const boxes = [...all.form.querySelectorAll('input[name=message]')];
  all.form.addEventListener('change', (event) => {
    if (event.target === all) {
      for (const box of boxes) box.checked = all.checked;
    }
    all.checked = boxes.every((box) => box.checked);
    all.indeterminate = !all.checked && boxes.some((box) => box.checked);
  });
  paragraph.hidden = false;
}

let sent = -Infinity;
addEventListener('submit', (event) => { // a double click sends a form only once
  if (event.timeStamp - sent < 1000) event.preventDefault();
  else sent = event.timeStamp;
});

// Back and Reload would offer to send a form again. The new entry in the history is loaded by GET.
if (document.body.dataset.return) history.replaceState(null, '', document.body.dataset.return);

showLocalTimes(document);
document.querySelectorAll('#whole-page').forEach(offerWholePage);
if (document.getElementById('live')) {
  setTimeout(keepUpdating, minPause);
  setInterval(checkAge, 500);
}
