package upstream_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestServerFailsInDownload: a FETCH without PEEK leaves exactly those messages read that have reached
// the client, even if the server needs a while to come back. Message 20 was read before.
func TestServerFailsInDownload(t *testing.T) {
	for name, c := range map[string]struct {
		set   string
		cutAt string
		want  string
	}{
		"within a message":               {"1:*", "mail 6", "* SEARCH 1 2 3 4 5 20\r\n"},
		"within the first message":       {"1:*", "mail 1", "* SEARCH 20\r\n"},
		"within the only message":        {"3", "mail 3", "* SEARCH 20\r\n"},
		"in the reply to the STORE":      {"2:4", `FLAGS (\Seen`, "* SEARCH 2 3 4 20\r\n"},
		"in the reply to the only STORE": {"3", `FLAGS (\Seen`, "* SEARCH 3 20\r\n"},
	} {
		for _, hidden := range []string{"", "QRESYNC CONDSTORE"} {
			t.Run(name+" without "+hidden, func(t *testing.T) {
				onSite(t, 1, nil, func(s *site) {
					s.set(func() { s.hidden = hidden })
					direct := s.direct()
					for i := 1; i <= 20; i++ {
						direct.ok(appendTo("INBOX", fmt.Sprint("mail ", i)))
					}
					reader := s.client(0, "secret", "SELECT INBOX", `STORE 20 +FLAGS (\Seen)`, "FETCH 1:* FLAGS")
					s.set(func() { s.cutAt = c.cutAt })
					time.AfterFunc(10*time.Second, func() { s.set(func() { s.down = false }) })
					answer := reader.run("FETCH " + c.set + " RFC822")

					direct.ok("EXAMINE INBOX")
					direct.ok("UID SEARCH SEEN", c.want)
					for _, uid := range strings.Fields(c.want)[2:] {
						if uid != "20" && !strings.Contains(answer, "Subject: mail "+uid+"\r\n\r\ntext\r\n)") {
							t.Errorf("message %s is read, but missing in %q", uid, answer)
						}
					}
				})
			})
		}
	}
}

// TestClientLeavesDownload: a download that breaks does not undo the reading on another device.
func TestClientLeavesDownload(t *testing.T) {
	withAndWithoutQResync(t, 0, func(s *site, direct *siteClient) {
		direct.ok(appendTo("INBOX", strings.Repeat("long", 100_000)))
		phone := s.client(0, "secret", "SELECT INBOX")
		phone.SetStuck(true)
		phone.Send("t FETCH 1 BODY[]\r\n")
		elapse(time.Second)
		direct.ok(`UID STORE 1 +FLAGS (\Seen)`)
		phone.Close()
		elapse(time.Minute)
		direct.ok("UID SEARCH SEEN", "* SEARCH 1\r\n")
	})
}
