package errorlog

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/telemetry/loglimit"
)

// inBubble runs a test with a History. The function lines returns the log since its last call.
func inBubble(t *testing.T, test func(t *testing.T, h *History, lines func() []string)) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		test(t, New(zerolog.New(&log)), func() []string {
			defer log.Reset()
			return slices.Collect(strings.Lines(log.String()))
		})
	})
}

func no(user, text string) Refusal {
	return Refusal{Protocol: "imap", User: user, Session: "s-1", Address: netip.MustParseAddr("192.0.2.7"), Command: "SELECT", Status: "NO", Text: text}
}

// letters returns a different text without digits for each n.
func letters(n int) string {
	return strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(n))
}

func TestRepetitions(t *testing.T) {
	inBubble(t, func(t *testing.T, h *History, lines func() []string) {
		for i := range 4 {
			h.Add(no("ada", fmt.Sprintf("locked (0.00%d secs)", i)))
		}
		want := `{"level":"info","protocol":"imap","remote":"192.0.2.7","user":"ada","session":"s-1","command":"SELECT","status":"NO",` +
			`"text":"locked (0.000 secs)","message":"command refused"}` + "\n"
		if got := lines(); !slices.Equal(got, []string{want}) {
			t.Errorf("%q", got)
		}
		time.Sleep(loglimit.Every)
		h.Add(no("ada", "locked (0.009 secs)"))
		if got := lines(); len(got) != 1 || !strings.Contains(got[0], `"and_before":3`) {
			t.Errorf("%q", got)
		}
		got := h.Of("ada")
		if len(got) != 1 || got[0].Count != 5 || got[0].Text != "locked (0.009 secs)" || !got[0].Last.Equal(time.Now()) {
			t.Errorf("%+v", got)
		}
	})
}

// TestFloods: no kind of flood fills the log, or hides the refusal of another user.
func TestFloods(t *testing.T) {
	for name, refusal := range map[string]func(i int) Refusal{
		"one user": func(i int) Refusal { return no("ada", letters(i)) },
		"routine answers to all users": func(i int) Refusal {
			r := no(letters(i), "no such mailbox")
			r.Routine = true
			return r
		},
		"clients without a login": func(i int) Refusal {
			r := no(letters(i), "use TLS")
			r.Session, r.Address = "", netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
			return r
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *History, lines func() []string) {
				for i := range 2000 {
					h.Add(refusal(i))
				}
				if n := len(lines()); n != lineBurst+1 {
					t.Errorf("%d lines", n)
				}
				h.Add(no("bob", "over quota"))
				if got := lines(); len(got) != 1 {
					t.Errorf("%q", got)
				}
			})
		})
	}
}

func TestMemoryIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	inBubble(t, func(t *testing.T, h *History, _ func() []string) {
		h.Add(no("ada", "over quota"))
		for i := range 2 * maxEntries {
			routine := no("ada", letters(i))
			routine.Routine = true
			h.Add(routine)
			stranger := no(letters(i), "use TLS")
			stranger.Session = ""
			h.Add(stranger)
		}
		got := h.Of("ada")
		if len(got) != entriesPerUser || got[0].Text != "over quota" {
			t.Errorf("%d entries, first %+v", len(got), got[0])
		}
		for i := range 2 * maxEntries {
			h.Add(no(letters(i), "locked"))
		}
		if h.users.Size() != maxEntries || h.unverified.Size() != maxEntries {
			t.Errorf("%d and %d entries", h.users.Size(), h.unverified.Size())
		}
	})
}

func TestTextsAreCleaned(t *testing.T) {
	inBubble(t, func(t *testing.T, h *History, lines func() []string) {
		r := no("ada", "\x1b[2J\u202e\xff"+strings.Repeat("ä", maxText))
		r.Mailbox = strings.Repeat("\n", 1000)
		h.Keep(r)
		got := h.Of("ada")[0]
		if !strings.HasPrefix(got.Text, "?[2J?ä") || len(got.Text) > maxText || got.Mailbox != strings.Repeat("?", maxName) || len(lines()) > 0 {
			t.Errorf("%+v", got)
		}
	})
}

func TestTimingsDoNotDistinguish(t *testing.T) {
	h := New(zerolog.Nop())
	for _, text := range []string{"[2026-12-26 19:17:16] (0.003 + 0.000 + 0.002 secs).", "[2026-12-26 19:17:15] (0.001 + 0.000 secs)."} {
		h.Keep(Refusal{User: "ada", Command: "APPEND", Text: "Internal error " + text})
	}
	if list := h.Of("ada"); len(list) != 1 || list[0].Count != 2 {
		t.Errorf("%+v", list)
	}
}
