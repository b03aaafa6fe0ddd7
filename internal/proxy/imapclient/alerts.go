package imapclient

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
)

const (
	maxAlerts = 8 // kept in Alerts
	// alertLife is how long new readers get an ALERT after the server has last sent it.
	alertLife = time.Minute
	// alertPause is how long a repeated text is no news. A server repeats it for each connection of
	// a pool.
	alertPause = time.Hour
)

// Alerts collects the texts of ALERT responses (RFC 9051 §7.1) from the connections of one account.
// The zero value is empty. Any goroutine may use it.
type Alerts struct {
	count atomic.Uint32 // number of the newest alert

	mu   sync.Mutex
	list []alert
}

type alert struct {
	text        string
	number      uint32
	first, last time.Time // when the server sent it
}

// Add adds a text.
func (a *Alerts) Add(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	a.list = slices.DeleteFunc(a.list, func(x alert) bool { return now.Sub(x.first) > alertPause })
	if i := slices.IndexFunc(a.list, func(x alert) bool { return x.text == text }); i >= 0 {
		a.list[i].last = now
		return
	}
	if len(a.list) == maxAlerts {
		a.list = slices.Delete(a.list, 0, 1)
	}
	a.list = append(a.list, alert{text, a.count.Add(1), now, now})
}

// After returns the texts that a reader has not got yet, and the cursor for its next call. A new
// reader has the cursor 0, and gets the texts of the last minute. a may be nil.
func (a *Alerts) After(cursor uint32) (texts []string, next uint32) {
	if a == nil {
		return nil, 1
	}
	if a.count.Load()+1 == cursor {
		return nil, cursor
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, x := range a.list {
		if x.number >= cursor && (cursor > 0 || time.Since(x.last) <= alertLife) {
			texts = append(texts, x.text)
		}
	}
	return texts, a.count.Load() + 1
}

// ShareAlerts makes the connection add its ALERTs to a, beginning with the ones since its greeting.
// A refusal with this code is not added: its *StatusError has the text.
func (c *Conn) ShareAlerts(a *Alerts) {
	if c.alerts != a {
		texts, _ := c.alerts.After(1)
		for _, text := range texts {
			a.Add(text)
		}
		c.alerts = a
	}
}

func (c *Conn) noteAlert(s *status) {
	if s.code != imap.ResponseCodeAlert || s.text == "" {
		return
	}
	if c.alerts == nil {
		c.alerts = new(Alerts)
	}
	c.alerts.Add(s.text)
	if login, ok := c.current().(*authenticate); ok && s.kind == imap.StatusResponseTypeNo && len(login.alert) < maxRefusal {
		login.alert = strings.TrimSpace(login.alert + " " + s.text)
	}
}
