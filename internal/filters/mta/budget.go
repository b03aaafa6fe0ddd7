package mta

import (
	"context"
	"errors"
	"time"
)

// maxWait is far below the 10 minutes that an LMTP client waits for the reply to a message (RFC 5321
// §4.5.3.2.6), and leaves the MTA time to verify a recipient.
const maxWait = 30 * time.Second

var errTimeout = errors.New("no reply within " + maxWait.String())

// A Budget limits the time for which all transactions of one incoming mail wait together. The zero value
// is a full Budget. Only one goroutine at a time may use it.
type Budget struct {
	used  time.Duration
	extra time.Duration // beyond maxWait
}

// allowFor extends the Budget for a transaction with many recipients. Postfix takes a second to verify each new one.
func (b *Budget) allowFor(recipients int) {
	const usualRecipients, timeForEach = 4, 2 * time.Second
	b.extra = max(b.extra, time.Duration(recipients-usualRecipients)*timeForEach)
}

// spend returns a context for the rest of the Budget. The time until the call of spent is deducted.
func (b *Budget) spend(ctx context.Context) (_ context.Context, spent func()) {
	began := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, maxWait+b.extra-b.used, errTimeout)
	return ctx, func() {
		cancel()
		b.used += time.Since(began)
	}
}
