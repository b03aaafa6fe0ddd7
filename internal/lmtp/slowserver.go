package lmtp

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
)

// retryInterval is the pause between the attempts for a recipient whose server is slow.
const retryInterval = time.Second

// awaitRetry reports whether a recipient gets another attempt after err, and pauses until then. began is the
// time of the first attempt.
//
// Mail waits for a slow server, because an MTA would retry only after minutes. The caller must hold no route
// meanwhile, so that the user is free to move.
func awaitRetry(ctx context.Context, began time.Time, err error) bool {
	if !errors.Is(err, lmtpreply.ErrSlowServer) || time.Since(began) >= ending.MaxStoragePause {
		return false
	}
	return pause.Sleep(ctx, retryInterval) == nil
}
