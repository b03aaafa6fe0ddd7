package imapserver_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/memory"
)

func TestOnlyLoggedInReaderMayPause(t *testing.T) {
	for commands, limit := range map[string]time.Duration{
		"":                         time.Minute,
		". LOGIN alice secret\r\n": 5 * time.Minute,
		". LOGIN alice secret\r\n. UNAUTHENTICATE\r\n": time.Minute,
	} {
		synctest.Test(t, func(t *testing.T) {
			conn, _ := serveMemory(t, func(context.Context, memory.Step, string) error { return nil })
			conn.Send(commands)
			synctest.Wait()
			conn.SetStuck(true)
			conn.Send(". CAPABILITY\r\n")
			time.Sleep(limit - time.Second)
			isEarly := conn.Closed()
			time.Sleep(2 * time.Second)
			if isEarly || !conn.Closed() {
				t.Errorf("after %q: not closed after exactly %v", commands, limit)
			}
		})
	}
}
