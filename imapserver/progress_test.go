package imapserver_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestProgress shows that clients are notified every 10 seconds that a slow command is in progress,
// and for SEARCH also how far it is (RFC 9585).
func TestProgress(t *testing.T) {
	for command, want := range map[string]string{
		"s] SEARCH SUBJECT x": "* OK [INPROGRESS (NIL 0 3)] Still working\r\n",
		"c COPY 1:3 INBOX":    "* OK Still working\r\n",
		"m MOVE 1:3 INBOX":    "* OK Still working\r\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			slow := map[string]bool{}
			conn, _ := serveMemory(t, func(ctx context.Context, step memory.Step, op string) error {
				if slow[op] && step == memory.Before {
					time.Sleep(35 * time.Second)
				}
				return nil
			})
			conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
			synctest.Wait()
			conn.Received()
			slow["Copy"], slow["Move"], slow["Page"] = true, true, true
			conn.Send(command + "\r\n")
			synctest.Sleep(34 * time.Second)
			notified := conn.Received()
			synctest.Sleep(time.Minute)
			answer := conn.Received()
			if strings.HasPrefix(command, "s") {
				notified += answer
			}
			if n := strings.Count(notified, want); n == 0 || n > 3 {
				t.Errorf("%s: the client got %q", command, notified)
			}
			if strings.Contains(answer[strings.LastIndex(answer, " OK "):], "Still working") {
				t.Errorf("%s: answered with %q", command, answer)
			}
		})
	}
}
