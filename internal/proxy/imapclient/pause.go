package imapclient

import (
	"net"
	"sync"
	"time"
)

// checksPerKeepalive is how often a pauseWatch looks at its socket within Timeouts.Keepalive.
const checksPerKeepalive = 4

// A pauseWatch lets the server of a relayed connection stop reading for any time. Linux applies
// Timeouts.Keepalive also to a server whose machine still answers, so the watch lifts the limit
// meanwhile. It has a timer only while data waits. Any goroutine may use it.
type pauseWatch struct {
	socket net.Conn
	limit  time.Duration // Timeouts.Keepalive; 0: there is nothing to watch

	mu    sync.Mutex
	timer *time.Timer // nil unless a check is due
}

// wrote follows each write.
func (w *pauseWatch) wrote() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil && w.limit > 0 {
		w.timer = time.AfterFunc(w.limit/checksPerKeepalive, w.check)
	}
}

func (w *pauseWatch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.limit > 0 && adaptKeepalive(w.socket, w.limit) {
		w.timer.Reset(w.limit / checksPerKeepalive)
		return
	}
	w.timer = nil
}

// stop ends the watch. Afterwards it no longer changes the socket.
func (w *pauseWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit = 0
	if w.timer != nil {
		w.timer.Stop()
	}
}
