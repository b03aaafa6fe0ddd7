package node

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

func TestAwaitLock(t *testing.T) {
	const never = time.Hour
	inUse := &mailbox.Error{Kind: mailbox.InUse}
	damaged := errors.New("damaged")
	socket := filepath.Join(t.TempDir(), "control.sock")
	for name, test := range map[string]struct {
		lockedFor, stopAfter time.Duration
		afterwards           error
		want                 error
		wantWait             time.Duration
	}{
		"free":              {stopAfter: never},
		"locked briefly":    {lockedFor: time.Second, stopAfter: never, wantWait: time.Second},
		"stays locked":      {lockedFor: never, stopAfter: never, want: inUse, wantWait: LockTimeout},
		"stopped meanwhile": {lockedFor: never, stopAfter: time.Second, want: inUse, wantWait: time.Second},
		"another error":     {stopAfter: never, afterwards: damaged, want: damaged},
		"an error later":    {lockedFor: time.Second, stopAfter: never, afterwards: damaged, want: damaged, wantWait: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), test.stopAfter)
				defer cancel()
				_, err := awaitLock(ctx, zerolog.Nop(), socket, func() (localStore, error) {
					if time.Since(start) < test.lockedFor {
						return nil, inUse
					}
					return nil, test.afterwards
				})
				if waited := time.Since(start); !errors.Is(err, test.want) || waited != test.wantWait {
					t.Errorf("%v after %v, want %v after %v", err, waited, test.want, test.wantWait)
				}
			})
		})
	}
}
