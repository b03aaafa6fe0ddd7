package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestCommandsJustAfterExpunge: an expunge wakes a connection with NOTIFY, and two commands arrive
// before it is reported. Both are answered.
func TestCommandsJustAfterExpunge(t *testing.T) {
	dir := emptystore.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		w := newWorld(t, dir, imapserver.DefaultSettings(), 0)
		for _, line := range []string{
			"login A B",
			"deliver INBOX 2",
			"A: SELECT INBOX",
			"A: NOTIFY SET (selected (MessageNew MessageExpunge))",
			"B: SELECT INBOX",
			`B: STORE 1 +FLAGS.SILENT (\Deleted)`,
			"sleep 1m",
		} {
			w.do(line)
			settle()
		}
		w.do("B: EXPUNGE")
		synctest.Wait()
		w.client("A").Send("first NOOP\r\nsecond NOOP\r\n")
		settle()
		if got := w.client("A").Received(); !strings.Contains(got, "second OK") {
			t.Errorf("the second command has no answer:\n%s", got)
		}
	})
}
