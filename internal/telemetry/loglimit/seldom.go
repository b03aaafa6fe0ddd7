// Package loglimit limits repeated log lines about a lasting fault, or about input from strangers.
package loglimit

import (
	"sync"
	"time"
)

// Every is the shortest time between two lines about one cause.
const Every = 10 * time.Second

// maxCauses is the number of causes remembered. All further causes count as one cause.
const maxCauses = 1000

// Lines remembers the causes of recent log lines. The zero value is ready for use, from any number
// of goroutines.
type Lines struct {
	mu     sync.Mutex
	known  map[string]*line
	oldest time.Time // no known cause was logged before this time
}

type line struct {
	logged time.Time
	since  int // lines left out since then
}

// Due reports whether the caller should log a line about this cause now. If so, the result since is
// the number of lines about this cause that were left out after the last logged one.
func (l *Lines) Due(cause string) (ok bool, since int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.known[cause]
	if known == nil {
		if len(l.known) >= maxCauses {
			l.forget()
		}
		if len(l.known) >= maxCauses {
			cause = "" // otherwise strangers could fill the log by finding new causes
		}
		known = l.known[cause]
	}
	if known == nil {
		if l.known == nil {
			l.known = make(map[string]*line)
		}
		known = new(line)
		l.known[cause] = known
	}
	if time.Since(known.logged) < Every {
		known.since++
		return false, 0
	}
	since = known.since
	known.logged, known.since = time.Now(), 0
	return true, since
}

// forget removes the causes whose next line is due.
func (l *Lines) forget() {
	now := time.Now()
	if now.Sub(l.oldest) < Every { // so a flood of new causes does not cost a scan each
		return
	}
	l.oldest = now
	for cause, known := range l.known {
		if now.Sub(known.logged) >= Every {
			delete(l.known, cause)
		} else if known.logged.Before(l.oldest) {
			l.oldest = known.logged
		}
	}
}
