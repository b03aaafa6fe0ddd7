package push

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"
)

const (
	// maxPerToken limits the simultaneous requests with one token, and so the refusals that it can
	// cause before the first one is known.
	maxPerToken = 4
	// refusalMemory is how long a server's refusal of a token stands for all devices that have the
	// token. ntfy forgives one refusal a minute.
	refusalMemory = time.Minute
)

// tokenGates keep a revoked token that many devices share from being sent for each of them, which
// would make ntfy block the node. The zero value is ready.
type tokenGates struct {
	mu    sync.Mutex
	gates map[serverToken]*tokenGate
}

type serverToken struct{ server, token string }

type tokenGate struct {
	slots chan struct{} // has a value for each running request

	// Guarded by tokenGates.mu.
	users     int
	refused   error
	refusedAt time.Time
}

// send calls request, unless the server has just refused the device's token: then it returns that
// refusal.
func (t *tokenGates) send(ctx context.Context, d *Device, request func() error) error {
	if d.Kind == Apple || d.Token == "" {
		return request()
	}
	gate := t.enter(serverToken{d.Server, d.Token})
	defer t.leave(gate)
	ctx, cancel := context.WithTimeout(ctx, checkTimeout) // the notice's lease must not end meanwhile
	defer cancel()
	select {
	case gate.slots <- struct{}{}:
		defer func() { <-gate.slots }()
	case <-ctx.Done():
		return errors.New("other notices with the same token are still being sent")
	}
	err := t.recentRefusal(gate)
	if err != nil {
		return err
	}
	err = request()
	t.noteAnswer(gate, err)
	return err
}

func (t *tokenGates) enter(key serverToken) *tokenGate {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gates == nil {
		t.gates = map[serverToken]*tokenGate{}
	}
	maps.DeleteFunc(t.gates, func(_ serverToken, g *tokenGate) bool {
		return g.users == 0 && time.Since(g.refusedAt) > refusalMemory
	})
	if t.gates[key] == nil {
		t.gates[key] = &tokenGate{slots: make(chan struct{}, maxPerToken)}
	}
	t.gates[key].users++
	return t.gates[key]
}

func (t *tokenGates) leave(gate *tokenGate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	gate.users--
}

func (t *tokenGates) recentRefusal(gate *tokenGate) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(gate.refusedAt) > refusalMemory {
		return nil
	}
	return gate.refused
}

// noteAnswer remembers a refusal of the token itself. The status 403 may concern only one topic.
func (t *tokenGates) noteAnswer(gate *tokenGate, answer error) {
	refused, ok := errors.AsType[*refusal](answer)
	if !ok || refused.status != http.StatusUnauthorized {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	gate.refused, gate.refusedAt = answer, time.Now()
}
