package push

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/events/newmail"
)

func TestHowMuchANoticeSays(t *testing.T) {
	inWorld(t, func(w *world) {
		want := map[string]string{"count": "Please open your mail program.", "sender": "g@example.org", "subject": "g@example.org: Hi", "preview": "g@example.org: Hi\nHi"}
		for shows := range want {
			w.ntfy(shows, shows)
		}
		w.arrive("Hi")
		for shows, text := range want {
			if got := w.after(time.Second, shows, "New mail")[0].Text; got != text {
				w.Errorf("%s: %q", shows, got)
			}
		}
	})
}

// TestLongText: no text makes a notice too large for ntfy.
func TestLongText(t *testing.T) {
	for _, letter := range []string{"<", `"`, "🐦", "\x01x", "\xffx"} {
		inWorld(t, func(w *world) {
			d, long := w.ntfy("t", "preview"), strings.Repeat(letter, 5000)
			mail := w.mail("INBOX", long)
			mail.Message.From.Name = long
			w.must(w.queue(w.Context(), w.user.Account, &d, "INBOX", slices.Repeat([]newmail.Mail{mail}, 9)))
			w.after(laterQuiet, "t", "9 new mails")
		})
	}
}

func FuzzClip(f *testing.F) {
	for _, seed := range []string{"a\r\nClick: x", "\u202egnp.exe", "\x1b[2J\u0085\u2028", "äöüäöüäöü", "\xc3"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := clip(text, 9)
		if len(got) > 9+len("…") || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) || strings.ContainsAny(got, "\u202e\u2028") {
			t.Errorf("%q", got)
		}
	})
}
