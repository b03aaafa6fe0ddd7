package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestPlannedEndOfRelay: in a script, C and S are input from client and server, END begins the planned end, and
// anything else is a pause. The tags show what the backend has got, and what the client has.
func TestPlannedEndOfRelay(t *testing.T) {
	const lateWrite = "C a MOVE 1 x|END|26s|"
	const lateCopy = "C a UID COPY 1 x|END|26s|S a OK done|500ms|"
	for script, want := range map[string]struct{ backend, client string }{
		"C a IDLE|S + idling|END": {"a", "+ BYE"},
		"END|900ms":               {"", ""},
		"END|1s":                  {"", "BYE"},
		"C a FETCH 1 FLAGS|END|4s|S a OK done|1s":                                           {"a", "a BYE"},
		"C a XUNKNOWN|END|29s|S a OK done|1s":                                               {"a", "a BYE"},
		"C a MOVE 1 x|END|20s|S a OK done|C b NOOP|S b OK done":                             {"a b", "a b"},
		"C a APPEND x {6+}|C m|END|4s|C m|C |20s|S a OK done|1s":                            {"a m m", "a BYE"},
		"C a APPEND x {6+}|C m|END|5s|C m|C ":                                               {"a m", "BYE"},
		lateWrite + "C b EXPUNGE|C c NOOP|2s|S a OK done|1s":                                {"a", "a BYE"},
		lateCopy + "C b NOOP|S b OK done|C c STORE 1 x|S c OK done|C d COPY 2 x|1s":         {"a b c", "a b c BYE"},
		lateCopy + "C b COPY 2 x|1s":                                                        {"a", "a BYE"},
		lateCopy + "C b STORE 1 x|S b OK done|500ms|C c EXPUNGE|C d EXPUNGE|S c OK done|1s": {"a b c", "a b c BYE"},
	} {
		backend, client := playPlannedEnd(t, script)
		if backend != want.backend || client != want.client {
			t.Errorf("%s: the backend got %q, and the client %q; want %q", script, backend, client, want)
		}
	}
}

// playPlannedEnd runs a script, and returns the tags that each side has got.
func playPlannedEnd(t *testing.T, script string) (backendTags, clientTags string) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		h := newRelayHost(t)
		ln := imaptest.NewListener()
		h.serve(ln, imapserver.ListenerOptions{})
		client, backend := imaptest.NewConn(), imaptest.NewConn()
		defer backend.HangUp()
		defer client.HangUp()
		h.expectLogin(backend, func() error { return nil }, "IMAP4rev1")
		ln.Offer(client)
		client.Send("l LOGIN alice secret\r\n")
		synctest.Wait()
		client.Received()
		for step := range strings.SplitSeq(script, "|") {
			switch who, line, _ := strings.Cut(step, " "); who {
			case "C":
				client.Send(line + "\r\n")
			case "S":
				backend.Send(line + "\r\n")
			case "END":
				h.server.LogOut(h.user.Account)
			default:
				pause, err := time.ParseDuration(step)
				h.must(err)
				time.Sleep(pause)
			}
			synctest.Wait()
		}
		backendTags = tagsOf(backend)
		clientTags = tagsOf(client)
	})
	return backendTags, clientTags
}

// tagsOf returns the first word of each new line, or the second one of an untagged response. It marks a tagged NO.
func tagsOf(c *imaptest.Conn) string {
	var tags []string
	for line := range strings.Lines(c.Received()) {
		switch words := strings.Fields(strings.TrimPrefix(line, "* ")); {
		case len(words) > 1 && words[1] == "NO":
			tags = append(tags, words[0]+":NO")
		case len(words) > 0:
			tags = append(tags, words[0])
		}
	}
	return strings.Join(tags, " ")
}
