package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// answerGrace is how long an interrupted command waits for a change that the server completes anyway. Only the
// answer may have a new password. A hanging server must not keep the command from ending.
const answerGrace = 5 * time.Second

// withAnswerGrace returns a context that ends answerGrace after parent.
func withAnswerGrace(parent context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(parent))
	stopWatching := context.AfterFunc(parent, func() {
		pause.Sleep(ctx, answerGrace)
		cancel(fmt.Errorf("%w; the server may still make the change", context.Cause(parent)))
	})
	return ctx, func() {
		stopWatching()
		cancel(nil)
	}
}
