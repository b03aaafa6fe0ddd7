package optional

import (
	"context"
)

// A CleaningStore deletes the remains of deleted mail in the background.
type CleaningStore interface {
	Erase(ctx context.Context) (remains []string, err error)
	ResumeCleanup(ctx context.Context) error
}

// ConsoleLogins ends logins to the console. admin.Service.Clients may implement it.
type ConsoleLogins interface {
	// EndConsoleLogins ends all console logins of a user on all nodes.
	EndConsoleLogins(ctx context.Context, user string) error
}

// An EventSender is an admin.Runner with events that no other node has.
type EventSender interface {
	// AwaitEvents waits for a limited time until webhooks have got them, and reports changes of their number.
	AwaitEvents(ctx context.Context, report func(events int64)) error
}

// An Unlocker lifts throttles on all nodes. admin.Service.Clients may implement it, with the types of that
// package.
type Unlocker[Selection, Unlocked any] interface {
	Unlock(ctx context.Context, which Selection) (Unlocked, error)
}
