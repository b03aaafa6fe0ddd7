package monitor

import (
	"cmp"
	"encoding/json"
	"io"
	"net"
	"net/http"

	"github.com/starling-mail/starling/internal/frontend"
)

// Watches count a node's work for the accounts on backends that are watched without clients.
type Watches struct {
	Accounts, Failing, Connections int
	Hints, Looks, Messages, Resets uint64
}

func collectWatches(e emitter, w Watches) {
	e.gauge("watch_accounts",
		"Watched accounts on backends; 0 unless this node holds the group watch.",
		float64(w.Accounts))
	e.gauge("watch_failing",
		"Watched accounts whose last poll failed; 0 unless this node holds the group watch.",
		float64(w.Failing))
	e.gauge("watch_connections", "Connections reserved for watched accounts with IDLE.", float64(w.Connections))
	e.counter("watch_hints_total", "Hints at new mail in watched accounts.", w.Hints)
	e.counter("watch_looks_total", "Looks for new mail in watched accounts.", w.Looks)
	e.counter("watch_messages_total", "New messages found in watched accounts.", w.Messages)
	e.counter("watch_resets_total", "Watched mailboxes that have got another UIDVALIDITY.", w.Resets)
}

// hint accepts a notice of Dovecot's OX driver or event exporter. The notice has no signature, so only
// the user's name is taken from it.
func (s *Server) hint(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // Dovecot's processes would occupy all connections
	if nc, ok := r.Context().Value(connKey{}).(net.Conn); ok {
		frontend.YieldFirst(nc) // a lost hint only delays mail until the next poll
	}
	var notice struct {
		User   string
		Fields struct{ User string } // of the exporter
	}
	err := json.NewDecoder(io.LimitReader(r.Body, 1<<20)).Decode(&notice)
	user := cmp.Or(notice.User, notice.Fields.User)
	if err != nil || user == "" {
		say(w, http.StatusBadRequest, `a hint is JSON, such as {"user": "alice@example.org"}`)
		return
	}
	s.o.Sources.Hint(user)
	w.WriteHeader(http.StatusNoContent)
}
