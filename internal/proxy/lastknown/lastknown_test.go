package lastknown

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

var (
	errRefused  = &net.DNSError{Err: "connection refused", IsTemporary: true}
	errNotFound = &net.DNSError{Err: "no such host", IsNotFound: true}
)

func resolver(delay time.Duration, answer string, err error) Lookup[string] {
	return func(ctx context.Context) (string, error) {
		select {
		case <-time.After(delay):
			return answer, err
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

// TestGet asks twice after a first answer, with a pause between.
func TestGet(t *testing.T) {
	const fast = time.Millisecond
	for name, tt := range map[string]struct {
		lookUp        Lookup[string]
		first, second string
		longestWait   time.Duration
		fails         bool
	}{
		"a new address":       {resolver(fast, "new", nil), "new", "new", fast, false},
		"a refusal":           {resolver(fast, "", errRefused), "old", "old", fast, true},
		"no answer":           {resolver(time.Hour, "", nil), "old", "old", patience, true},
		"a slow resolver":     {resolver(5*time.Second, "new", nil), "old", "new", patience, false},
		"the name is removed": {resolver(fast, "", errNotFound), "", "", fast, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a Answers[string]
			a.Get(t.Context(), "host", resolver(fast, "old", nil))
			for _, want := range []string{tt.first, tt.second} {
				began := time.Now()
				got, _, err := a.Get(t.Context(), "host", tt.lookUp)
				if got != want || (err != nil) != (want == "") || time.Since(began) > tt.longestWait {
					t.Errorf("%s: got %q, %v after %v, want %q", name, got, err, time.Since(began), want)
				}
				time.Sleep(hangsAfter)
				if err := a.Failure("host"); (err != nil) != tt.fails {
					t.Errorf("%s: the failure is %v", name, err)
				}
			}
			time.Sleep(2 * lookupTimeout)
		})
	}
}

func TestFailureEndsWithoutGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Answers[string]
		var failure error
		lookUp := func(context.Context) (string, error) { return "address", failure }
		a.Get(t.Context(), "host", lookUp)
		failure = errRefused
		a.Get(t.Context(), "host", lookUp)
		failure = nil
		if a.Failure("host") == nil {
			t.Error("the failure is not reported")
		}
		synctest.Wait()
		if err := a.Failure("host"); err != nil {
			t.Errorf("after the recovery: %v", err)
		}
	})
}

func TestNoEarlierAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Answers[string]
		if _, _, err := a.Get(t.Context(), "host", resolver(time.Second, "", errRefused)); err != errRefused {
			t.Errorf("got %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, _, err := a.Get(ctx, "host", resolver(5*time.Second, "late", nil))
		if timeout, ok := err.(net.Error); !ok || !timeout.Timeout() {
			t.Errorf("got %v", err)
		}
		time.Sleep(3 * time.Second)
		if got := a.Last("host"); got != "late" {
			t.Errorf("the late answer is lost: %q", got)
		}
	})
}
