package imapserver

import (
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
)

// Limits for messages that stay open between partial FETCH commands.
const (
	maxDownloads   = 32
	downloadPause  = 10 * time.Second
	minPartialSize = 4 << 10 // in bytes; clients ask for less only to show a preview
)

// A downloadSet keeps large messages open while clients download them with partial FETCH commands,
// because opening a blob in S3 transfers its first chunk.
type downloadSet struct {
	mu   sync.Mutex
	open map[bodyKey]download
}

type download struct {
	body  mailstore.Body
	timer *time.Timer // closes body
}

// take returns the open message, which the caller then owns, or nil.
func (s *downloadSet) take(key bodyKey) mailstore.Body {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.open[key]
	if ok {
		delete(s.open, key)
		d.timer.Stop()
	}
	return d.body
}

// keep closes body after downloadPause, unless it is taken before. Without room, it does so at once.
func (s *downloadSet) keep(key bodyKey, body mailstore.Body) {
	if !s.add(key, body) {
		body.Close()
	}
}

func (s *downloadSet) add(key bodyKey, body mailstore.Body) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, taken := s.open[key]; taken || len(s.open) >= maxDownloads {
		return false
	}
	if s.open == nil {
		s.open = make(map[bodyKey]download)
	}
	s.open[key] = download{body, time.AfterFunc(downloadPause, func() { s.close(key) })}
	return true
}

func (s *downloadSet) close(key bodyKey) {
	if body := s.take(key); body != nil {
		body.Close()
	}
}

// closeAll closes all messages, before the store is closed.
func (s *downloadSet) closeAll() {
	s.mu.Lock()
	open := s.open
	s.open = nil
	s.mu.Unlock()
	for _, d := range open {
		d.timer.Stop()
		d.body.Close()
	}
}

// expectsMore reports whether the client has got all octets of a partial FETCH, and will probably ask
// for the next ones.
func (w *sectionWriter) expectsMore() bool {
	for _, p := range w.pieces {
		if partial := p.section.Partial; partial != nil && p.size == partial.Size && p.size >= minPartialSize {
			return true
		}
	}
	return false
}
