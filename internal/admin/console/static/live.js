'use strict';
// Shows times in the time zone of the browser, and updates the element with the id "live" every two
// seconds. Without this script, times are in UTC, and the values change when the page is reloaded.

let pause = 2000; // ms

function showLocalTimes(root) {
  for (const time of root.querySelectorAll('time')) {
    time.title = time.textContent;
    const style = time.classList.contains('clock') ? { timeStyle: 'medium' } : { dateStyle: 'medium', timeStyle: 'short' };
    time.textContent = new Date(time.dateTime).toLocaleString([], style);
  }
}

// inUse reports whether the focus of the keyboard or selected text is in an element. A new version of
// the element would take both away.
function inUse(element) {
  const selection = getSelection();
  const used = element.contains(document.activeElement) || !selection.isCollapsed && selection.containsNode(element, true);
  element.classList.toggle('waiting', used);
  return used;
}

// keepUnfolded opens those parts of a new version that the reader has opened in the old one.
function keepUnfolded(old, live) {
  for (const details of old.querySelectorAll('details[open]')) {
    live.querySelector(`#${details.id}`)?.setAttribute('open', '');
  }
}

async function update() {
  const old = document.getElementById('live');
  if (!document.hidden && !inUse(old)) {
    try {
      const began = performance.now();
      const answer = await fetch(location.href, { headers: { 'X-Live': 'yes' } });
      if (answer.redirected) { // the login has ended
        location.reload();
        return;
      }
      const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
      const live = page.getElementById('live');
      if (!live) throw new Error('the server has a problem');
      showLocalTimes(live);
      keepUnfolded(old, live);
      if (!inUse(old)) old.replaceWith(live);
      pause = Math.max(2000, 10 * (performance.now() - began)); // so that a large cluster is not busy with this page
    } catch {
      old.classList.add('stale');
    }
  }
  setTimeout(update, pause);
}

// After a click, a summary would keep the focus and so stop the updates. With the keyboard, detail is 0.
addEventListener('click', (event) => {
  if (event.detail > 0) event.target.closest('summary')?.blur();
});

let sent = -Infinity;
addEventListener('submit', (event) => { // a double click sends a form only once
  if (event.timeStamp - sent < 1000) event.preventDefault();
  else sent = event.timeStamp;
});

showLocalTimes(document);
if (document.getElementById('live')) setTimeout(update, pause);
