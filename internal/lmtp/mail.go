package lmtp

import (
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
)

// A mail is a message with its envelope.
type mail struct {
	trace  trace
	spool  *spooled
	sentAs sentAs // set once the spool has the message

	several  bool            // the mail has several recipients
	previous mailstore.Draft // the copy of the last recipient; nil: none

	stop       context.Context // ends when the node begins to stop
	unfiltered bool
	simulated  bool // nothing may change

	// These are set when a filter first needs them.
	header          []byte
	isHeaderTooLong bool
	digest          string          // see redirectKey
	mtaStop         context.Context // see mtaContext
	releaseMTAStop  func()
	mtaTime         mta.Budget

	pending []clientstage.Pending // the attempts of all recipients; empty outside of LMTP

	// beforeDot is called before another server gets the end of the message. Its error aborts the mail. May be nil.
	beforeDot func() error
}

// forwarded returns the message for another server.
func (m *mail) forwarded() io.Reader {
	text := io.MultiReader(strings.NewReader(m.trace.received("")), m.spool.Reader())
	if m.beforeDot == nil {
		return text
	}
	end := readerFunc(func([]byte) (int, error) { return 0, cmp.Or(m.beforeDot(), io.EOF) })
	return io.MultiReader(text, end)
}

// finish releases the resources of the deliveries to local recipients.
func (m *mail) finish() {
	m.replace(nil)
	if m.mtaStop != nil {
		m.releaseMTAStop()
		m.mtaStop = nil
	}
}

// replace discards the copy of the previous recipient, which has kept the common bytes in the store.
func (m *mail) replace(next mailstore.Draft) {
	if m.previous != nil {
		m.previous.Discard()
	}
	m.previous = next
}
