package health

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingDeliveries(t *testing.T) {
	for name, tt := range map[string]struct {
		waiting  string
		service  Service
		queued   bool
		wait     time.Duration
		deferred string
	}{
		"three accounts":       {"ada bob cat", LMTP, false, LateAfter, "ada eve"},
		"not late yet":         {"ada bob cat", LMTP, false, LateAfter - time.Second, ""},
		"two deliveries":       {"ada bob", LMTP, false, LateAfter, ""},
		"one locked mailbox":   {"ada ada ada", LMTP, false, LateAfter, "ada"},
		"one mail for several": {"ada bob cat", LMTP, true, LateAfter, ""},
		"logins":               {"ada bob cat", IMAP, false, LateAfter, ""},
	} {
		for _, end := range []string{"a success", "the answers"} {
			synctest.Test(t, func(t *testing.T) {
				a := new(Monitor).Pin("pool", "a")
				var answers []func()
				for account := range strings.FieldsSeq(tt.waiting) {
					answers = append(answers, a.Waiting(tt.service, account, tt.queued))
				}
				time.Sleep(tt.wait)
				deferred := slices.DeleteFunc([]string{"ada", "eve"}, a.AdmitDelivery)
				if strings.Join(deferred, " ") != tt.deferred {
					t.Errorf("%s: deferred %q, want %q", name, deferred, tt.deferred)
				}
				expect(t, a, true, "")

				if end == "a success" {
					serve(a, LMTP, Result{Outcome: OK}, "dan")
				} else {
					for _, answer := range answers {
						answer()
					}
				}
				if !a.AdmitDelivery("ada") {
					t.Errorf("%s: mail is deferred after %s", name, end)
				}
			})
		}
	}
}

// TestTrialDeliveries: until the first ones time out, they leave the MTA half of its 20 connections.
func TestTrialDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := new(Monitor).Pin("pool", "a")
		for _, account := range []string{"ada", "bob", "cat"} {
			a.Waiting(LMTP, account, false)
		}
		time.Sleep(LateAfter)
		var trials []int
		for second := range 300 {
			admitted := a.AdmitDelivery("eve")
			if admitted {
				trials = append(trials, second)
				a.Waiting(LMTP, "eve", false)
			}
			time.Sleep(time.Second)
		}
		if want := []int{10, 30, 70, 130, 190, 250}; !slices.Equal(trials, want) {
			t.Errorf("trials after %v seconds, want %v", trials, want)
		}
	})
}

// TestDeferralsBeginWithTheFirstLateDelivery: more mail would hang while the later ones become late too.
func TestDeferralsBeginWithTheFirstLateDelivery(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		time.Sleep(time.Second)
		a.Waiting(LMTP, "ada", false)
		time.Sleep(LateAfter)
		a.Waiting(LMTP, "bob", false)
		a.Waiting(LMTP, "cat", false)
		if !a.AdmitDelivery("eve") {
			t.Error("ordinary deliveries beside a hanging one defer mail")
		}
		time.Sleep(hangingAfter)
		if a.AdmitDelivery("eve") {
			t.Error("a fourth delivery may hang")
		}
	})
}

// TestBacklogAfterFailovers: when the hanging deliveries end, the MTA sends its whole queue at once.
func TestBacklogAfterFailovers(t *testing.T) {
	nothing := func(*Server) {}
	for name, tt := range map[string]struct {
		left       string
		service    Service
		afterwards func(*Server)
		admitted   int
	}{
		"three users have left": {"ada bob cat", LMTP, nothing, 1},
		"two users have left":   {"ada bob", LMTP, nothing, 20},
		"only logins were late": {"ada bob cat", IMAP, nothing, 20},
		"a delivery succeeds":   {"ada bob cat", LMTP, func(s *Server) { serve(s, LMTP, ok, "dan") }, 20},
		"long ago":              {"ada bob cat", LMTP, func(*Server) { time.Sleep(forgetAfter) }, 20},
	} {
		withPool(t, func(t *testing.T, a, _ *Server) {
			time.Sleep(time.Second)
			for account := range strings.FieldsSeq(tt.left) {
				a.AvoidAfterHang(account, Operation(tt.service))
			}
			tt.afterwards(a)
			time.Sleep(time.Second)
			admitted := 0
			for range 20 {
				if a.AdmitDelivery("eve") {
					admitted++
					a.Waiting(LMTP, "eve", false)
				}
			}
			if admitted != tt.admitted {
				t.Errorf("%s: %d deliveries are admitted, want %d", name, admitted, tt.admitted)
			}
			time.Sleep(LateAfter + firstTrial)
			if !a.AdmitDelivery("dan") {
				t.Errorf("%s: no trial follows", name)
			}
		})
	}
}

func TestFullServerWithHangingDeliveries(t *testing.T) {
	timedOut := Result{Outcome: Busy, Err: os.ErrDeadlineExceeded}
	closed := Result{Outcome: Busy, Err: io.EOF}
	for name, tt := range map[string]struct {
		logins  Result
		left    string
		waiting string
		wait    time.Duration
		want    string
	}{
		"a hanging mount":          {timedOut, "", "ada bob cat", overloadLimit, "imap full, lmtp failing"},
		"a process limit":          {closed, "", "ada bob cat", overloadLimit, "imap full"},
		"overload":                 {timedOut, "", "ada bob cat", overloadLimit - time.Second, "imap full"},
		"two locked mailboxes":     {timedOut, "", "ada bob bob", overloadLimit, "imap full"},
		"lateness alone":           {ok, "", "ada bob cat", overloadLimit, ""},
		"the trials hang too":      {timedOut, "ada bob cat", "dan fay gus", overloadLimit, "imap full, lmtp failing"},
		"a slow mail after repair": {timedOut, "ada bob cat", "dan", overloadLimit, "imap full"},
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, func(t *testing.T, a, _ *Server) {
				serve(a, IMAP, tt.logins, "ada", "bob", "cat")
				time.Sleep(retryTime)
				for account := range strings.FieldsSeq(tt.left) {
					a.AvoidAfterHang(account, Operation(LMTP))
				}
				for account := range strings.FieldsSeq(tt.waiting) {
					a.Waiting(LMTP, account, false)
				}
				time.Sleep(tt.wait)
				expect(t, a, true, tt.want)

				serve(a, LMTP, ok, "eve")
				expect(t, a, true, strings.TrimSuffix(tt.want, ", lmtp failing"))
			})
		})
	}
}
