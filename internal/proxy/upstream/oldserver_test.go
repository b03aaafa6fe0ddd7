package upstream

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror/mirrortest"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// An oldServer serves a mirrortest.Mailbox to one client like a server with few extensions. It reports
// changes late, even between the rows of a UID FETCH, and omits rows of messages whose expunge it
// has not reported yet.
type oldServer struct {
	f          *mirrortest.Mailbox
	nc         *imaptest.Conn
	view       []imap.UID // the messages that the client knows of, in the order of their sequence numbers
	calm       bool       // no changes during commands
	silent     bool       // do not report new flags
	noNext     bool       // send UIDNEXT only with STATUS
	noModSeq   bool       // answer NOMODSEQ
	caps       string     // besides IMAP4rev1
	cache      *cache     // of the syncers
	say        map[string]string
	refuses    string // a command that always gets BAD
	validity   uint32
	heard      []string
	listed     []imap.UID // rows sent in answers to FETCH
	t          *rapid.T
	disturbed  int
	exclusions int
}

func newOldServer() *oldServer {
	return &oldServer{f: &mirrortest.Mailbox{Flags: map[imap.UID]mailbox.Flags{}, Next: 1}, validity: 7, say: map[string]string{}, cache: newCache(64 << 20)}
}

// connect returns a connection to s, and a syncer of its mailbox.
func (s *oldServer) connect(t interface{ Fatal(...any) }) (*imapclient.Conn, *mirrorSyncer) {
	s.nc = imaptest.NewConn()
	s.nc.Tap = func(b []byte) {
		for line := range strings.Lines(string(b)) {
			tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
			command = strings.ReplaceAll(command, `"`, "")
			s.heard = append(s.heard, command)
			s.hear(tag, command)
		}
	}
	d := &imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(),
		Connect: func(context.Context, string, string) (net.Conn, error) { return s.nc, nil }}
	s.nc.Send("* PREAUTH [CAPABILITY IMAP4rev1" + s.caps + "] hi\r\n")
	c, err := d.Dial(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	f := newInboxSyncer(d, 7, s.cache)
	c.Updates = func(u imapclient.Update) { f.update(u) }
	return c, f
}

// tell sends the next n pending responses.
func (s *oldServer) tell(n int) {
	for ; n > 0 && len(s.f.Pending) > 0; n-- {
		u := s.f.Pending[0]
		s.f.Pending = s.f.Pending[1:]
		switch u.Kind {
		case imapclient.Exists:
			s.view = append(s.view, u.Row.UID)
			s.nc.Send(fmt.Sprintf("* %d EXISTS\r\n", u.Num))
		case imapclient.Expunged:
			s.view = slices.Delete(s.view, int(u.Num)-1, int(u.Num))
			s.nc.Send(fmt.Sprintf("* %d EXPUNGE\r\n", u.Num))
		case imapclient.Vanished:
			s.view = slices.DeleteFunc(s.view, u.UIDs.Contains)
			s.nc.Send("* VANISHED " + u.UIDs.String() + "\r\n")
		case imapclient.Fetched:
			if uid := fmt.Sprintf(" UID %d", u.Row.UID); !s.silent {
				s.nc.Send(fmt.Sprintf("* %d FETCH (FLAGS (%s)%s)\r\n", u.Row.Num, u.Row.Flags.Append(nil), strings.TrimSuffix(uid, " UID 0")))
			}
		}
	}
}

// disturb may change the mailbox at random, and may send some pending responses.
func (s *oldServer) disturb() {
	if s.calm || s.t == nil || s.disturbed == 100 {
		return
	}
	s.disturbed++
	switch rapid.IntRange(0, 7).Draw(s.t, "happens") {
	case 0:
		s.f.Step(s.t)
	case 1:
		s.tell(1)
	case 2:
		s.f.Step(s.t)
		s.tell(3)
	}
}

func (s *oldServer) hear(tag, command string) {
	if text, ok := s.say[command]; ok {
		delete(s.say, command)
		s.nc.Send(strings.NewReplacer("$ ", tag+" ", "\n", "\r\n").Replace(text))
		return
	}
	var from imap.UID
	var since mailbox.ModSeq
	_, unchanged := fmt.Sscanf(command, "UID FETCH 1:* (UID FLAGS) (CHANGEDSINCE %d)", &since)
	switch _, err := fmt.Sscanf(command, "UID FETCH %d:* (UID FLAGS)", &from); {
	case command == s.refuses:
		s.nc.Send(tag + " BAD what\r\n")
		return
	case command == "EXAMINE INBOX" && s.caps == "", command == "EXAMINE INBOX (CONDSTORE)" && s.caps != "":
		s.view, s.f.Pending = slices.Clone(s.f.UIDs), nil
		s.nc.Send(fmt.Sprintf("* %d EXISTS\r\n* OK [UIDVALIDITY %d] x\r\n", len(s.view), s.validity))
		s.nc.Send("* FLAGS (\\Seen a B)\r\n")
		if !s.noNext {
			s.nc.Send(fmt.Sprintf("* OK [UIDNEXT %d] x\r\n", s.f.Next))
		}
		switch {
		case s.noModSeq:
			s.nc.Send("* OK [NOMODSEQ] x\r\n")
		case s.caps != "":
			s.nc.Send(fmt.Sprintf("* OK [HIGHESTMODSEQ %d] x\r\n", s.f.ModSeq+1))
		}
	case strings.HasPrefix(command, "UID SEARCH "):
		s.search(tag, strings.TrimPrefix(strings.TrimPrefix(command, "UID SEARCH "), "RETURN (ALL) "))
	case unchanged == nil:
		s.list(1, since)
	case command == "STATUS INBOX (UIDNEXT)":
		s.nc.Send(fmt.Sprintf("* STATUS INBOX (UIDNEXT %d)\r\n", s.f.Next))
		s.disturb()
	case command == "NOOP":
		s.disturb()
		s.tell(len(s.f.Pending))
	case err == nil:
		s.list(from, 0)
	case strings.HasPrefix(command, "UID FETCH ") && strings.HasSuffix(command, " (UID FLAGS)"):
		s.listThese(setOfText(strings.Split(command, " ")[2]))
	default:
		s.nc.Send(tag + " BAD what\r\n")
		return
	}
	s.nc.Send(tag + " OK done\r\n")
}

// search answers SEARCH with the messages that the client knows of. The answer may include messages
// whose expunge was not reported yet.
func (s *oldServer) search(tag, key string) {
	s.disturb()
	var found []string
	for _, uid := range s.view {
		if !s.matches(uid, key) {
			continue
		}
		if _, there := s.f.Flags[uid]; there || s.t != nil && rapid.Bool().Draw(s.t, "found though it is gone") {
			found = append(found, fmt.Sprint(uid))
		}
	}
	if strings.Contains(s.caps, "ESEARCH") {
		all := ""
		if len(found) > 0 {
			all = " ALL " + strings.Join(found, ",")
		}
		s.nc.Send("* ESEARCH (TAG \"" + tag + "\") UID" + all + "\r\n")
	} else {
		s.nc.Send("* SEARCH " + strings.Join(found, " ") + "\r\n")
	}
	s.disturb()
}

// matches reports whether a message matches a single search key.
func (s *oldServer) matches(uid imap.UID, key string) bool {
	switch word, rest, _ := strings.Cut(key, " "); word {
	case "ALL":
		return true
	case "NOT":
		return !s.matches(uid, rest)
	case "UID":
		return setOfText(strings.Replace(rest, "*", fmt.Sprint(s.view[len(s.view)-1]), 1)).Contains(uid)
	case "KEYWORD":
		return s.f.Flags[uid].Has(imap.Flag(rest))
	}
	return s.f.Flags[uid].Has(imap.Flag(`\` + key))
}

// list sends the rows of the messages, beginning at minUID. If since is not 0, it sends only
// messages that have changed after this mod-sequence.
func (s *oldServer) list(minUID imap.UID, since mailbox.ModSeq) {
	for i, uid := range slices.Clone(s.view) {
		s.disturb()
		num := slices.Index(s.view, uid) + 1
		flags, there := s.f.Flags[uid]
		switch {
		case num == 0 || uid < minUID && i+1 < len(s.view):
		case since > 0 && s.f.ModSeqs[uid]+1 <= since:
		case !there && (s.t == nil || rapid.Bool().Draw(s.t, "passed over")):
			s.exclusions++
		default:
			s.listed = append(s.listed, uid)
			s.nc.Send(fmt.Sprintf("* %d FETCH (UID %d FLAGS (%s))\r\n", num, uid, flags.Append(nil)))
		}
	}
	s.disturb()
}

// listThese sends the rows of those given messages that the client knows of.
func (s *oldServer) listThese(uids imap.UIDSet) {
	s.disturb()
	for i, uid := range s.view {
		if flags, there := s.f.Flags[uid]; there && uids.Contains(uid) {
			s.listed = append(s.listed, uid)
			s.nc.Send(fmt.Sprintf("* %d FETCH (UID %d FLAGS (%s))\r\n", i+1, uid, flags.Append(nil)))
		}
	}
	s.disturb()
}

// setOfText parses a set without "*".
func setOfText(text string) (set imap.UIDSet) {
	for part := range strings.SplitSeq(text, ",") {
		first, last, _ := strings.Cut(part, ":")
		start, _ := strconv.ParseUint(first, 10, 32)
		stop, err := strconv.ParseUint(last, 10, 32)
		if err != nil {
			stop = start
		}
		set.AddRange(imap.UID(start), imap.UID(stop))
	}
	return set
}

// newInboxSyncer returns a syncer for the INBOX of d's server.
func newInboxSyncer(d *imapclient.Dialer, uidValidity uint32, c *cache) *mirrorSyncer {
	account := &session{
		Credential: new(connpool.Credential),
		server:     &server{o: ServerOptions{Options: connpool.Options{Dialer: d}}},
	}
	source := mirrorSource{store: &Store{cache: c}, box: &box{name: "INBOX", uidValidity: uidValidity, session: account}}
	return source.newSyncer().(*mirrorSyncer)
}
