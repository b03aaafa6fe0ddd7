package cleanup

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/mailbox"
)

// RunAll runs tasks that do not depend on each other, and returns their errors. A failing task stops the
// others only if the store is unavailable, since each would then wait for it in turn.
func RunAll(ctx context.Context, tasks ...func(context.Context) error) error {
	var failures []error
	for _, task := range tasks {
		err := task(ctx)
		failures = append(failures, err)
		if ctx.Err() != nil || err != nil && mailbox.KindOf(err) == mailbox.Unavailable {
			break
		}
	}
	return errors.Join(failures...)
}
