//go:build unix

package proxy

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

// TestProxyContent compares 1,000 typical and unusual mails as seen through a node and directly:
// bodies byte for byte, sections and parts of them, envelopes, structures, sizes and dates. It
// requests them one by one and in large commands, before and after they are in a cache.
func TestProxyContent(t *testing.T) {
	t.Parallel()
	const count = 1000
	f := e2e.StartProxies(t, 2, dovecot.Config{}, nil, nil)
	var mails []string
	for _, o := range messagetest.Oddities() {
		if o.Mail != "" && len(o.Mail) < 2<<20 { // an empty mail cannot be appended
			mails = append(mails, o.Mail)
		}
	}
	mails = append(mails, messagetest.Mails(4, count-len(mails))...)

	// Every tenth mail is appended through a node. The others are delivered to the Maildir
	// directly.
	folder := t.TempDir()
	for _, sub := range []string{"cur", "new", "tmp"} {
		if err := os.Mkdir(filepath.Join(folder, sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for i, m := range mails {
		if i%10 > 0 {
			e2e.WriteFile(t, filepath.Join(folder, "new"), fmt.Sprintf("%d.M%d.example", 1_700_000_000+i, i), m)
		}
	}
	if err := f.Upstream.SetMail("ada", folder); err != nil {
		t.Fatal(err)
	}
	direct, through := e2e.RawLogin(t, f.Upstream.IMAP), e2e.RawLogin(t, f.Nodes[1].IMAP)
	for i := 0; i < count; i += 10 {
		through.Command(t, fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(mails[i]), mails[i]))
	}
	direct.Command(t, "EXAMINE INBOX")
	through.Command(t, "EXAMINE INBOX")
	compare := func(command string) {
		t.Helper()
		// Dovecot formats some items differently once they are in its cache. Both forms are right.
		first, got, again := items(t, direct, command), items(t, through, command), items(t, direct, command)
		if len(again) == 0 {
			t.Fatalf("%s: no items", command)
		}
		same(t, command, first, again, got)
	}
	const all = "(UID RFC822.SIZE INTERNALDATE ENVELOPE BODYSTRUCTURE BODY)"
	for range 2 {
		compare("FETCH 1:* " + all)
	}
	compare("FETCH 1:* (BODY.PEEK[])")
	compare("FETCH 1:* (BODY.PEEK[HEADER] BODY.PEEK[TEXT]<7.100> BODY.PEEK[1])")
	compare(`UID FETCH 1:* (BODY.PEEK[HEADER.FIELDS (SUBJECT FROM X-NONE)] BODY.PEEK[1.MIME] BODY.PEEK[2]<0.50>)`)
	for i := 1; i <= count; i += 10 {
		compare(fmt.Sprintf("FETCH %d (RFC822.SIZE ENVELOPE BODYSTRUCTURE BODY.PEEK[])", i))
	}
}

// items returns the items of a FETCH by message number and name. It merges several responses for
// one message.
func items(t *testing.T, c *e2e.Raw, command string) map[string]map[string]string {
	t.Helper()
	all := map[string]map[string]string{}
	for _, r := range c.Command(t, command) {
		number, _, ok := strings.Cut(strings.TrimPrefix(r, "* "), " FETCH (")
		if !ok {
			continue
		}
		one, err := e2e.Fetched(r)
		if err != nil {
			t.Fatalf("%s: message %s: %v", command, number, err)
		}
		if all[number] == nil {
			all[number] = map[string]string{}
		}
		if date, found := one["INTERNALDATE"]; found { // a day may begin with a space or a zero
			one["INTERNALDATE"] = strings.Replace(date, `" `, `"0`, 1)
		}
		maps.Copy(all[number], one)
	}
	return all
}

// same compares the items that a node has sent (got) with the items that the backend has sent
// directly, before (first) and after (want). Each item must be equal to one of these two.
func same(t *testing.T, command string, first, want, got map[string]map[string]string) {
	t.Helper()
	for _, number := range slices.Sorted(maps.Keys(want)) {
		for _, name := range slices.Sorted(maps.Keys(want[number])) {
			w := want[number][name]
			g, ok := got[number][name]
			if ok && (g == w || g == first[number][name]) || name == "FLAGS" {
				continue
			}
			i := 0
			for i < min(len(g), len(w)) && g[i] == w[i] {
				i++
			}
			from := max(0, i-100)
			t.Errorf("%.60s: message %s: %s differs at %d of %d (present: %v):\n%.300s\nthrough the node:\n%.300s", command, number, name, i, len(w), ok, w[from:], g[min(from, len(g)):])
		}
		if t.Failed() && len(want) > 1 {
			break
		}
	}
	if len(got) != len(want) {
		t.Errorf("%.60s: %d messages directly, %d through the node", command, len(want), len(got))
	}
}
