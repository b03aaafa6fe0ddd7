package upstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// searchOn searches on a server that sends answer, with "$" for the tag.
func searchOn(t *testing.T, uids imap.UIDSet, key imapwire.SearchKey, answer string) (found string, asked []string, err error) {
	t.Helper()
	s := messageServer(func(command string) string {
		if strings.HasPrefix(command, "UID SEARCH") {
			return answer
		}
		return ""
	})
	r := s.read(t)
	search := searcher{find: r.find}
	set, err := search.Search(t.Context(), inbox, uids, key)
	for range 2 { // on the same connection
		if err == nil {
			_, err = search.Search(t.Context(), inbox, uids, key)
		}
	}
	return set.String(), s.take(), err
}

func TestSearchAsksTheServer(t *testing.T) {
	subject := func(s string) imapwire.SearchKey {
		return imapwire.SearchText{In: imapwire.InHeader, Field: "Subject", Text: s}
	}
	for name, c := range map[string]struct {
		text        string
		told, found string
		asked       string // the command of each of 3 searches; EXAMINE precedes the first
		kind        mailbox.Kind
	}{
		"some":       {"x", "* SEARCH 9 2 3 50\n$ OK\n", "2:3,9", `UID SEARCH UID 2:9 HEADER "Subject" "x"`, 0},
		"none":       {"x", "* SEARCH\n$ OK\n", "", `UID SEARCH UID 2:9 HEADER "Subject" "x"`, 0},
		"nothing":    {"x", "$ OK\n", "", `UID SEARCH UID 2:9 HEADER "Subject" "x"`, 0},
		"extended":   {"x", "* ESEARCH UID ALL 1:3,9:20\n$ OK\n", "2:3,9", `UID SEARCH UID 2:9 HEADER "Subject" "x"`, 0},
		"SERVERBUG":  {"x", "$ NO [SERVERBUG] no\n", "", "", mailbox.Unavailable},
		"BAD":        {"x", "$ BAD no\n", "", "", mailbox.Other}, // a imapwire.SyntaxError for the client
		"ASCII only": {"ü", "$ NO [BADCHARSET (US-ASCII)] no\n", "", "", mailbox.Cannot},
		"BYE":        {"x", "* SEARCH 2\n* BYE\n\x00", "", "", mailbox.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			found, asked, err := searchOn(t, uidSet(2, 9), subject(c.text), c.told)
			if found != c.found || mailbox.KindOf(err) != c.kind {
				t.Errorf("found %s, %v", found, err)
			}
			if err == nil {
				sameLines(t, "asked", asked, []string{`EXAMINE "INBOX"`, c.asked, c.asked, c.asked})
			}
		})
	}
}

// TestSearchOfLongSet checks that a set that does not fit into a command becomes one range. From the
// result, only UIDs of the set may be used.
func TestSearchOfLongSet(t *testing.T) {
	var uids imap.UIDSet
	for uid := imap.UID(100_000); uid < 104_000; uid += 2 {
		uids = append(uids, imap.UIDRange{Start: uid, Stop: uid})
	}
	found, asked, err := searchOn(t, uids, imapwire.SearchSize{Size: 9}, "* SEARCH 100000 100001 102000 103998\n$ OK\n")
	if err != nil || found != "100000,102000,103998" {
		t.Errorf("found %s, %v", found, err)
	}
	const search = "UID SEARCH UID 100000:103998 SMALLER 9"
	const examine = `EXAMINE "INBOX"`
	sameLines(t, "asked", asked, []string{examine, search, examine, search, examine, search})
}

// TestSearchOfAnotherMailbox checks that results of a replaced mailbox are not used.
func TestSearchOfAnotherMailbox(t *testing.T) {
	s := messageServer(func(command string) string {
		if strings.HasPrefix(command, "EXAMINE") {
			return "* OK [UIDVALIDITY 8] valid\n$ OK\n"
		}
		return "* SEARCH 2\n$ OK\n"
	})
	r := s.read(t)
	found, err := (&searcher{find: r.find}).Search(t.Context(), inbox, uidSet(1, 9), imapwire.SearchSize{Size: 9})
	if mailbox.KindOf(err) != mailbox.Expunged || found != nil || fmt.Sprint(r.gone) != fmt.Sprint([]mailbox.EventKind{mailbox.EventUIDValidityChanged}) {
		t.Errorf("%v, %v, %v", found, err, r.gone)
	}
}
