package probe

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap"
	"github.com/emersion/go-imap/responses"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A view records the server's reports to one connection about the selected mailbox, as far as a
// probe needs them: the time of a new message, and the changes of the one message that is followed.
// The client's reader calls its methods, so they must not wait.
type view struct {
	mu     sync.Mutex
	news   chan struct{} // has an element if there was a report since the last receive
	number uint32        // number of the followed message; 0: none, or it is expunged
	told   [3]time.Time  // by Kind; zero: not reported
	bye    string        // text of the server's BYE
}

func newView() *view { return &view{news: make(chan struct{}, 1)} }

// see records the changes that one response of the server reports.
func (v *view) see(resp imap.Resp) {
	if s, ok := resp.(*imap.StatusResp); ok && s.Type == imap.StatusRespBye {
		v.mu.Lock()
		v.bye = s.Info
		v.mu.Unlock()
	}
	name, fields, ok := imap.ParseNamedResp(resp)
	if !ok || len(fields) == 0 {
		return
	}
	n, err := imap.ParseNumber(fields[0])
	if err != nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case name == "EXISTS":
		v.tell(Append)
	case name == "FETCH" && n == v.number && flagged(fields):
		v.tell(Flag)
	case name == "EXPUNGE" && n == v.number:
		v.number = 0
		v.tell(Expunge)
	case name == "EXPUNGE" && n < v.number:
		v.number--
	}
}

// tell records the time of the first report of a change of kind k. Later reports count only after a
// call of forget.
func (v *view) tell(k Kind) {
	if v.told[k].IsZero() {
		v.told[k] = time.Now()
	}
	pause.Wake(v.news)
}

func flagged(fields []any) bool {
	if len(fields) < 2 {
		return false
	}
	items, ok := fields[1].([]any)
	var m imap.Message
	if !ok || m.Parse(items) != nil {
		return false
	}
	return slices.ContainsFunc(m.Flags, func(f string) bool { return strings.EqualFold(f, imap.FlaggedFlag) })
}

// at returns the time at which the server reported a change of kind k, or zero.
func (v *view) at(k Kind) time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.told[k]
}

// forget discards the report of a change of kind k.
func (v *view) forget(k Kind) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.told[k] = time.Time{}
}

// follow selects the message to follow by its sequence number. 0 selects none.
func (v *view) follow(number uint32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.number = number
}

// farewell returns the text of the server's BYE, or nothing.
func (v *view) farewell() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.bye
}

// A tee passes the responses for a command's handler to a view as well.
type tee struct {
	view *view
	next responses.Handler // may be nil
}

var _ responses.Replier = tee{}

// Handle implements responses.Handler. It does not return an unexpected "+" as unhandled, because
// the client would then start a goroutine that may wait for ever.
func (t tee) Handle(resp imap.Resp) error {
	t.view.see(resp)
	err := responses.ErrUnhandled
	if t.next != nil {
		err = t.next.Handle(resp)
	}
	if _, ok := resp.(*imap.ContinuationReq); ok && errors.Is(err, responses.ErrUnhandled) {
		return nil
	}
	return err
}

// Replies implements responses.Replier.
func (t tee) Replies() <-chan []byte {
	if r, ok := t.next.(responses.Replier); ok {
		return r.Replies()
	}
	return nil
}
