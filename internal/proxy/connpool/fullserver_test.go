package connpool_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestHangUpsInLogins: Dovecot hangs up if it is full, but also on a user whom its userdb lacks. Other
// users give up their watchers only if it hangs up on several users, and admits nobody in between.
func TestHangUpsInLogins(t *testing.T) {
	for logins, wantPreempted := range map[string]bool{
		"bob bob bob bob":        false,
		"bob carol bob carol":    false,
		"bob carol healthy dave": false,
		"bob carol - dave":       false,
		"bob carol dave":         true,
		"healthy bob carol dave": true,
	} {
		bubble(t, nil, func(t *testing.T, f *backend, s *connpool.Server) {
			f.set(func() { f.greeting, f.broken = "Dovecot ready.", []string{"bob", "carol", "dave"} })
			c := logIn(t, s, secret)
			var watchers []*connpool.Lease
			for i := range 3 {
				l, err := watch(t, c.ctx, c.session(), i > 0)
				if err != nil {
					t.Fatal(err)
				}
				watchers = append(watchers, l)
			}
			for user := range strings.FieldsSeq(logins) {
				if user == "-" {
					synctest.Sleep(2 * time.Minute)
					continue
				}
				_, err := s.Login(t.Context(), user, connpool.Login{Auth: imapclient.PasswordLogin(user, "secret")})
				if (err == nil) != (user == "healthy") {
					t.Fatalf("login of %s: %v", user, err)
				}
				synctest.Sleep(2 * time.Second)
			}
			if got := slices.ContainsFunc(watchers, preempted); got != wantPreempted {
				t.Errorf("after the logins %q, a watcher is preempted: got %t, want %t", logins, got, wantPreempted)
			}
		})
	}
}
