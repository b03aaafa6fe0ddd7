package pop3

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

var (
	errDamaged = &mailbox.Error{Kind: mailbox.Corrupt}
	errOutage  = &mailbox.Error{Kind: mailbox.Unavailable}
)

// In a faultySite, some messages cannot be read. No message comes with its row.
type faultySite struct {
	*site
	faults   map[imap.UID]error
	opens    bool // the faults show only when the bytes are read
	openTime time.Duration
	log      strings.Builder
}

func (s *faultySite) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return s.site.Page(ctx, box, uids, fields&^mailstore.FieldBody, limit, p)
}

func (s *faultySite) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	time.Sleep(s.openTime)
	body, err := s.site.Body(ctx, box, uid)
	fault := s.faults[uid]
	switch {
	case err != nil || fault == nil:
		return body, err
	case s.opens:
		return faultyBody{body, fault}, nil
	}
	body.Close()
	return nil, fault
}

type faultyBody struct {
	mailstore.Body
	fault error
}

func (b faultyBody) ReadAt([]byte, int64) (int, error) { return 0, b.fault }

// poll runs a session, and returns its answers.
func (s *faultySite) poll(commands string) string {
	o := s.options()
	o.Store = s
	o.Log = zerolog.New(&s.log)
	session, err := Open(s.t.Context(), o)
	s.check(err)
	answers, _ := talk(s.t, session, commands) // the session may end at a fault
	return answers
}

func (s *faultySite) expectListing(when, want string, damaged int) {
	s.t.Helper()
	got := s.poll("UIDL|")
	reported := s.suspects.DamagedSince(time.Time{})
	if got != "+OK|"+want+"|.|" || len(reported) != damaged {
		s.t.Errorf("%s: the listing is %s, and the damaged messages are %+v", when, got, reported)
	}
}

func TestDamagedMailIsLeftOut(t *testing.T) {
	for _, opens := range []bool{false, true} {
		for _, command := range []string{"RETR 2|", "TOP 2 0|"} {
			s := &faultySite{site: newSite(t, 4), faults: map[imap.UID]error{2: errDamaged, 4: errDamaged}, opens: opens}
			s.poll(command)
			s.expectListing("after "+command, "1 id1|2 id3", 2)
			if !strings.Contains(s.log.String(), `"uid":2`) || !strings.Contains(s.log.String(), `"uids":"2,4"`) {
				t.Errorf("the log has %s", &s.log)
			}
			s.poll("DELE 1|DELE 2|QUIT|")
			s.expect("2, 4")

			s.faults[2] = errOutage
			s.expectListing("in an outage", "1 id2", 2)
			delete(s.faults, 2)
			s.expectListing("after a repair", "1 id2", 1)
			s.flagAsDeleted(4)
			_, err := s.Expunge(t.Context(), s.inbox.ID, imap.UIDSetNum(4))
			s.check(err)
			s.expectListing("after a deletion", "1 id2", 0)
		}
	}
}

func TestOutageHidesNoMail(t *testing.T) {
	for _, opens := range []bool{false, true} {
		s := &faultySite{site: newSite(t, 2), faults: map[imap.UID]error{1: errOutage, 2: errOutage}, opens: opens}
		s.suspects.Add(suspects.Message{Box: s.inbox.ID, UID: 2}) // as after a FETCH that was cut short
		s.poll("RETR 1|")
		s.expectListing("in an outage", "1 id1|2 id2", 0)
	}
}

func TestSearchForDamageIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &faultySite{site: newSite(t, 100), faults: map[imap.UID]error{1: errDamaged}, openTime: time.Second}
		begun := time.Now()
		s.poll("RETR 1|RETR 1|")
		if took := time.Since(begun); took > damageSearchTime+3*s.openTime {
			t.Errorf("the client has waited for %v", took)
		}
	})
}

func TestLoginWaitsLittleForASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const damaged = 9
		s := &faultySite{site: newSite(t, damaged+1), faults: map[imap.UID]error{}}
		for uid := range imap.UID(damaged) {
			s.faults[uid+1] = errDamaged
		}
		s.poll("RETR 1|")
		s.openTime = recheckTime * 2 / 5
		begun := time.Now()
		s.expectListing("with a slow store", "1 id10", damaged)
		if took := time.Since(begun); took > recheckTime+s.openTime {
			t.Errorf("the client has waited for %v", took)
		}
		delete(s.faults, 8)
		for range 2 {
			s.poll("UIDL|")
		}
		s.expectListing("after a repair", "1 id8|2 id10", damaged-1)
	})
}
