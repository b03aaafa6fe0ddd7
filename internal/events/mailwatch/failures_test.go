package mailwatch

import "testing"

func TestFailuresOfAccounts(t *testing.T) {
	l := newLab(t)
	w := l.node("INBOX")
	l.down.Store(true)
	l.poll(w)
	if got := w.Failures(); got != nil {
		t.Errorf("a node that does not lead reports %v", got)
	}
	w.mu.Lock()
	w.leading = true
	w.mu.Unlock()
	if got := w.Failures(); len(got) != 1 || got["ada"] == nil {
		t.Errorf("while the server is down: %v", got)
	}
	l.down.Store(false)
	l.poll(w)
	if got := w.Failures(); len(got) != 0 {
		t.Errorf("afterwards: %v", got)
	}
}
