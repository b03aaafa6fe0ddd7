package health

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

func TestHangingDeliveries(t *testing.T) {
	for name, tt := range map[string]struct {
		waiting  string
		service  Service
		wait     time.Duration
		heldBack string
	}{
		"three accounts":     {"ada bob cat", LMTP, LateAfter, "ada eve"},
		"not late yet":       {"ada bob cat", LMTP, LateAfter - time.Second, ""},
		"two deliveries":     {"ada bob", LMTP, LateAfter, ""},
		"one locked mailbox": {"ada ada ada", LMTP, LateAfter, "ada"},
		"logins":             {"ada bob cat", IMAP, LateAfter, ""},
	} {
		for _, end := range []string{"a success", "the answers"} {
			synctest.Test(t, func(t *testing.T) {
				a := new(Monitor).Pin("pool", "a")
				var answers []func()
				for account := range strings.FieldsSeq(tt.waiting) {
					answers = append(answers, a.Waiting(tt.service, account, false))
				}
				watch(a, tt.wait)
				heldBack := slices.DeleteFunc([]string{"ada", "eve"}, a.AdmitDelivery)
				if strings.Join(heldBack, " ") != tt.heldBack {
					t.Errorf("%s: held back %q, want %q", name, heldBack, tt.heldBack)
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
					t.Errorf("%s: mail is held back after %s", name, end)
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

// TestMailIsHeldBackFromTheFirstLateDelivery: more mail would hang while the later ones become late too.
func TestMailIsHeldBackFromTheFirstLateDelivery(t *testing.T) {
	withPool(t, func(t *testing.T, a, _ *Server) {
		time.Sleep(time.Second)
		a.Waiting(LMTP, "ada", false)
		time.Sleep(LateAfter)
		a.Waiting(LMTP, "bob", false)
		a.Waiting(LMTP, "cat", false)
		if !a.AdmitDelivery("eve") {
			t.Error("ordinary deliveries beside a hanging one hold mail back")
		}
		time.Sleep(hangingAfter)
		if a.AdmitDelivery("eve") {
			t.Error("a fourth delivery may hang")
		}
	})
}

// watch lets time pass as the director does.
func watch(s *Server, d time.Duration) {
	for range d / time.Second {
		time.Sleep(time.Second)
		s.UpdateStall()
	}
}

// beginDeliveries sends a mail to each account, and returns the function that gives them up.
func beginDeliveries(s *Server, accounts string) (giveUp func()) {
	time.Sleep(time.Millisecond) // after the last success
	var ends []func()
	for account := range strings.FieldsSeq(accounts) {
		ends = append(ends, s.Waiting(LMTP, account, true))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// TestBacklogAfterFailovers: when the hanging deliveries end, the MTA sends its whole queue at once.
func TestBacklogAfterFailovers(t *testing.T) {
	nothing := func(*Server) {}
	for name, tt := range map[string]struct {
		left       string
		afterwards func(*Server)
		admitted   int
	}{
		"three users have left": {"ada bob cat", nothing, 1},
		"two users have left":   {"ada bob bob", nothing, 20},
		"a delivery succeeds":   {"ada bob cat", func(s *Server) { serve(s, LMTP, ok, "dan") }, 20},
		"long ago":              {"ada bob cat", func(s *Server) { watch(s, forgetAfter) }, 20},
	} {
		withPool(t, func(t *testing.T, a, _ *Server) {
			giveUp := beginDeliveries(a, tt.left)
			watch(a, ending.MaxStoragePause)
			giveUp()
			tt.afterwards(a)
			admitted := 0
			for range 20 {
				if a.AdmitDelivery("eve") {
					admitted++
					beginDeliveries(a, "eve")
				}
			}
			if admitted != tt.admitted {
				t.Errorf("%s: %d deliveries are admitted, want %d", name, admitted, tt.admitted)
			}
			watch(a, LateAfter+firstTrial)
			if !a.AdmitDelivery("dan") {
				t.Errorf("%s: no trial follows", name)
			}
		})
	}
}

func TestStall(t *testing.T) {
	const limit = 2 * time.Minute
	nothing := func(*Server) {}
	lockedMailbox := func(s *Server) {
		beginDeliveries(s, "zoe")
		watch(s, limit)
	}
	failovers := func(s *Server) {
		giveUp := beginDeliveries(s, "dan fay gus")
		watch(s, limit)
		giveUp()
	}
	success := func(s *Server) {
		beginDeliveries(s, "dan fay gus")
		watch(s, limit)
		serve(s, LMTP, ok, "eve")
	}
	for name, tt := range map[string]struct {
		before  func(*Server)
		waiting string
		wait    time.Duration
		mayWait bool
		want    string
	}{
		"a pause":                        {nothing, "ada bob cat", limit - time.Second, true, ""},
		"a hanging mount":                {nothing, "ada bob cat", limit, false, "lmtp failing"},
		"two locked mailboxes":           {nothing, "ada bob bob", limit, false, ""},
		"a pause after a locked mailbox": {lockedMailbox, "ada bob", limit - time.Second, true, ""},
		"a pause after a success":        {success, "ada bob cat", limit - time.Second, true, ""},
		"a hang after failovers":         {failovers, "ada bob cat", LateAfter, false, "lmtp failing"},
		"a burst after the repair":       {failovers, "ada bob cat", time.Second, true, ""},
		"a slow mail after the repair":   {failovers, "ada", limit, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withPool(t, func(t *testing.T, a, _ *Server) {
				tt.before(a)
				beginDeliveries(a, tt.waiting)
				watch(a, tt.wait)
				expect(t, a, true, tt.want)
				if a.MailMayWait() != tt.mayWait {
					t.Errorf("mail may wait: %t", !tt.mayWait)
				}

				serve(a, LMTP, ok, "eve")
				expect(t, a, true, "")
			})
		})
	}
}

// TestStallEndsOnAllNodes: a node without mail of its own would otherwise add two pauses up.
func TestStallEndsOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		active := new(Monitor).Pin("pool", "a")
		standby := new(Monitor).Pin("pool", "a")
		for range 2 {
			answer := beginDeliveries(active, "ada bob cat")
			for range 90 {
				watch(standby, time.Second)
				askEachOther([]*Server{active, standby})
			}
			expect(t, standby, true, "")
			answer()
			serve(active, LMTP, ok, "ada")
		}
	})
}

// TestHangingDeliveriesKeepNamedCause: recipients also wait if the server has lost its user database.
func TestHangingDeliveriesKeepNamedCause(t *testing.T) {
	named := errors.New("451 user lookup failed")
	for cause, want := range map[error]error{named: named, os.ErrDeadlineExceeded: errDeliveriesHang, io.EOF: errDeliveriesHang} {
		synctest.Test(t, func(t *testing.T) {
			a := new(Monitor).Pin("pool", "a")
			for _, account := range []string{"ada", "bob", "cat"} {
				a.Waiting(LMTP, account, false)
			}
			watch(a, 2*ending.MaxStoragePause)
			got := a.withHangingDeliveries([]Status{{Service: LMTP, State: Failing, Err: cause}})
			if got[0].Err != want {
				t.Errorf("after %q, the cause is %q", cause, got[0].Err)
			}
		})
	}
}
