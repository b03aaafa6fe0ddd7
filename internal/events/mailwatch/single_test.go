package mailwatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// single returns a Single that needs a Consume.
func (l *lab) single(file string, mailboxes ...string) *Single {
	return &Single{Dialer: l.dialer(), User: "ada", Mailboxes: mailboxes, Interval: time.Hour, State: file,
		Login: func(context.Context, imap.CapSet) (imapclient.Auth, error) {
			return imapclient.Password("ada", "secret"), nil
		},
		Started: func([]string) {}, Say: func(string) {}}
}

// runFor runs s until it has passed on as many mails as are wanted, and compares their subjects.
func (l *lab) runFor(s *Single, want ...string) {
	l.Helper()
	var got []string
	s.Consume = func(_ context.Context, m newmail.Mail) (bool, error) {
		got = append(got, m.Message.Subject)
		return len(got) == len(want), nil
	}
	ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
	defer cancel()
	err := s.Run(ctx)
	if err != nil || !slices.Equal(got, want) {
		l.Errorf("%v: %q, want %q", err, got, want)
	}
}

// TestSingleContinues: the position moves past exactly those mails that were consumed.
func TestSingleContinues(t *testing.T) {
	l, file := newLab(t), filepath.Join(t.TempDir(), "state")
	l.add("INBOX", 1, -5*time.Minute) // old, whatever its date says
	s := l.single(file, "INBOX")
	s.Started = func([]string) { l.add("INBOX", 4, 0) }
	l.runFor(s, "2")

	refusal := errors.New("cannot take it")
	s = l.single(file, "INBOX")
	s.Consume = func(_ context.Context, m newmail.Mail) (bool, error) {
		if m.Message.Subject == "4" {
			return false, refusal
		}
		return false, nil
	}
	if err := s.Run(t.Context()); err != refusal {
		t.Error(err)
	}

	stored, err := os.ReadFile(file)
	l.must(err)
	l.must(os.WriteFile(file, slices.Concat([]byte("\ufeff"), stored, []byte("\r\n")), 0o600))
	l.runFor(l.single(file, "INBOX"), "4", "5")
}

// TestSingleSubscribes: news of the server alone shows mail, also in a mailbox that is created later.
func TestSingleSubscribes(t *testing.T) {
	l := newLab(t)
	s := l.single("", "*")
	s.TextLimit = 5
	s.Started = func([]string) { l.add("INBOX", 1, 0) }
	var last newmail.Mail
	s.Consume = func(_ context.Context, m newmail.Mail) (bool, error) {
		last = m
		if m.Mailbox.Name != "INBOX" {
			return true, nil
		}
		l.create("Later")
		l.append("Later", "\r\nhello world\r\n", time.Now())
		return false, nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l.must(s.Run(ctx))
	if last.Mailbox.Name != "Later" || last.Message.Text != "hello" || !last.Message.TextTruncated {
		t.Errorf("%+v", last)
	}
}

// TestSingleOutlastsFailedFetch: a message that cannot be read at the start does not end the watch.
func TestSingleOutlastsFailedFetch(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 1, 0)
	l.refuseContent("NO [UNAVAILABLE] Try again later")
	s := l.single("", "INBOX")
	s.Unseen = true
	s.Started = func([]string) { l.setRefusal(nil) }
	l.runFor(s, "1")
}

// TestSingleRefuses: a missing mailbox, a state file in use, and one of another account.
func TestSingleRefuses(t *testing.T) {
	l, file := newLab(t), filepath.Join(t.TempDir(), "state")
	wantError := func(s *Single, want string) {
		t.Helper()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		s.Started = func([]string) { stop() }
		if err := s.Run(ctx); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	wantError(l.single(file, "Nope"), `mailbox "Nope": it does not exist (`)

	l.setRefusal(func(command string) string {
		if strings.Contains(command, "Lists.a") {
			return "NO [CANNOT] Invalid mailbox name"
		}
		return ""
	})
	wantError(l.single(file, "Lists.a"), `write "/" between levels`)

	s := l.single(file, "INBOX")
	s.Started = func([]string) {
		wantError(l.single(file, "INBOX"), "another imapd watch uses")
		l.add("INBOX", 1, 0)
	}
	l.runFor(s, "1")

	s = l.single(file, "INBOX")
	s.User = "bob"
	wantError(s, "is not the state of bob")
	for _, text := range []string{"{}", "[1]", `{"mailboxes":{"INBOX":null}}`} {
		l.must(os.WriteFile(file, []byte(text), 0o600))
		wantError(l.single(file, "INBOX"), "is damaged")
	}
}

// TestSingleRenews: after a refused login, new credentials are tried at once.
func TestSingleRenews(t *testing.T) {
	l := newLab(t)
	l.add("INBOX", 1, 0)
	l.setRefusal(func(command string) string {
		if strings.Contains(command, " AUTHENTICATE ") || strings.Contains(command, " LOGIN ") {
			return "NO [AUTHENTICATIONFAILED] Invalid credentials"
		}
		return ""
	})
	s := l.single("", "INBOX")
	s.Unseen = true
	s.Renew = func() bool {
		l.setRefusal(nil)
		return true
	}
	l.runFor(s, "1")
}

// TestSingleWithBrokenMatch: a mailbox that only a pattern names does not keep the watch from starting.
func TestSingleWithBrokenMatch(t *testing.T) {
	l := newLab(t)
	l.create("Broken")
	l.add("INBOX", 1, 0)
	l.setRefusal(func(command string) string {
		if strings.Contains(command, "STATUS") && strings.Contains(command, "Broken") {
			return "NO [SERVERBUG] It is damaged"
		}
		return ""
	})
	s := l.single("", "*")
	s.Unseen = true
	l.runFor(s, "1")
}

func TestSingleKnowsMailThatIsGone(t *testing.T) {
	l := newLab(t)
	s := l.single("", "INBOX")
	s.Started = func([]string) { l.add("INBOX", 1, 0) }
	var gone []bool
	s.Consume = func(ctx context.Context, m newmail.Mail) (bool, error) {
		ask := func() { gone = append(gone, s.Gone(ctx, m)) }
		ask()
		l.setRefusal(func(command string) string {
			if strings.Contains(command, "EXAMINE") {
				return "NO [UNAVAILABLE] Try again later"
			}
			return ""
		})
		ask()
		l.setRefusal(nil)
		earlier := m
		earlier.Mailbox.UIDValidity--
		if !s.Gone(ctx, earlier) {
			t.Error("the mail of a replaced mailbox is not gone")
		}
		l.open("INBOX")
		l.flag(1, imap.FlagDeleted)
		ask()
		l.must(l.client.Expunge().Close())
		ask()
		return true, nil
	}
	l.must(s.Run(t.Context()))
	if want := []bool{false, false, true, true}; !slices.Equal(gone, want) {
		t.Errorf("present, unknown, deleted, expunged: %v, want %v", gone, want)
	}
}
