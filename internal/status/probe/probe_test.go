package probe

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/e2e/testhost"
)

func TestMain(m *testing.M) { goroutines.RunTests(m) }

// options starts fake nodes, and returns the options for a probe of them. The time limits are long
// enough for a busy machine.
func options(t *testing.T, nodes ...*fakeNode) Options {
	o := DefaultOptions()
	mail := &fakeMail{boxes: make(map[string]*fakeBox)}
	for _, n := range nodes {
		n.mail = mail
		o.Nodes = append(o.Nodes, n.start(t))
	}
	o.User, o.Password, o.Count, o.Interval, o.Poll = "ada", "secret", 2, 0, time.Millisecond
	o.Wait, o.Timeout, o.MaxLatency = time.Minute, time.Minute, time.Minute
	return o
}

// check requires that the mailbox is deleted, and returns the figures.
func check(t *testing.T, n *fakeNode, r Report, err error) []Figures {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	n.mail.mu.Lock()
	defer n.mail.mu.Unlock()
	if len(n.mail.boxes) > 0 || n.mail.deleted != 1 {
		t.Errorf("mailboxes: %v; %d were deleted", n.mail.boxes, n.mail.deleted)
	}
	return r.Figures
}

// TestProbe: every change in every direction is reported, by IDLE and by polling.
func TestProbe(t *testing.T) {
	for name, idles := range map[string][]bool{"idle": {true, true, true}, "poll": {false, false}, "both": {true, false}} {
		t.Run(name, func(t *testing.T) {
			var nodes []*fakeNode
			for _, idle := range idles {
				nodes = append(nodes, &fakeNode{idles: idle})
			}
			o := options(t, nodes...)
			samples := 0
			o.Each = func(s Sample) { samples++ }
			r, err := Run(t.Context(), o)
			figures := check(t, nodes[0], r, err)
			want := len(idles) * (len(idles) - 1) * 3
			if len(figures) != want || samples != 2*want || !r.InTime() || r.Rounds != 2 {
				t.Errorf("%d figures, %d samples, in time: %v, %d rounds", len(figures), samples, r.InTime(), r.Rounds)
			}
			for _, f := range figures {
				if f.Told != 2 || f.Min <= 0 || f.Min > f.P50 || f.P50 > f.P99 || f.P99 > f.Max || f.From == f.To {
					t.Errorf("%+v", f)
				}
			}
		})
	}
}

// TestOthersMessages: the probe ignores reports of other messages. When these are expunged, it
// still recognises its own message, which gets a lower sequence number.
func TestOthersMessages(t *testing.T) {
	one, two := &fakeNode{idles: true, stale: true}, &fakeNode{idles: true, stale: true}
	r, err := Run(t.Context(), options(t, one, two))
	for _, f := range check(t, one, r, err) {
		if f.Told != 2 {
			t.Errorf("%+v", f)
		}
	}
}

// TestLag: a node reports EXISTS before a search can find the message. The probe must wait until a
// search finds it.
func TestLag(t *testing.T) {
	one, two := &fakeNode{idles: true, lags: true}, &fakeNode{lags: true}
	r, err := Run(t.Context(), options(t, one, two))
	for _, f := range check(t, one, r, err) {
		if f.Told != 2 {
			t.Errorf("%+v", f)
		}
	}
}

// TestMissing: a change that a node does not report is Missing, and the probe continues.
func TestMissing(t *testing.T) {
	for kind, word := range map[Kind]string{Append: "EXISTS", Flag: "FETCH", Expunge: "EXPUNGE"} {
		t.Run(kind.String(), func(t *testing.T) {
			one, mute := &fakeNode{idles: true}, &fakeNode{idles: true, silent: word}
			o := options(t, one, mute)
			o.Wait = 50 * time.Millisecond
			o.Nodes[0].Name, o.Nodes[1].Name = "one", "mute"
			r, err := Run(t.Context(), o)
			figures := check(t, one, r, err)
			if r.InTime() || r.Rounds != 2 {
				t.Errorf("in time: %v, %d rounds", r.InTime(), r.Rounds)
			}
			for _, f := range figures {
				if f.To == "mute" && f.Kind == kind && (f.Missing != 2 || f.Told != 0) {
					t.Errorf("%+v", f)
				}
			}
		})
	}
}

// TestLate: a change that is reported after MaxLatency is Late, and its latency is measured.
func TestLate(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{}
	o := options(t, one, two)
	o.MaxLatency, o.Count = time.Nanosecond, 1
	r, err := Run(t.Context(), o)
	for _, f := range check(t, one, r, err) {
		if f.Late != 1 || f.Told != 0 || f.Max == 0 {
			t.Errorf("%+v", f)
		}
	}
	if r.InTime() {
		t.Error("in time")
	}
}

// TestServerGoes: if a node closes the connection, at any point, the round fails with a clear
// error, and the other node deletes the mailbox.
func TestServerGoes(t *testing.T) {
	const gone = "lost|EOF|closed|reset|pipe"
	for _, command := range []string{"CAPABILITY", "LOGIN", "SELECT", "NOOP", "IDLE", "APPEND", "SEARCH", "UID SEARCH", "UID STORE", "EXPUNGE", telling} {
		for how, c := range map[string]struct {
			node *fakeNode
			want string
		}{
			"dies":     {&fakeNode{dies: command}, gone},
			"says BYE": {&fakeNode{dies: command, bye: "out of order"}, "out of order|ended the connection|" + gone},
		} {
			t.Run(how+" at "+command, func(t *testing.T) {
				t.Parallel()
				c.node.idles = true
				o := options(t, &fakeNode{idles: true}, c.node)
				fails(t, c.want, o, c.node.mail)
			})
		}
	}
}

// TestServerHangs: if a node stops answering, at any point, the round fails after Options.Timeout,
// and the other node deletes the mailbox. All these probes wait at the same time.
func TestServerHangs(t *testing.T) {
	t.Parallel()
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, command := range []string{"CAPABILITY", "NOOP", "IDLE", "APPEND", "UID STORE"} {
		hangs := &fakeNode{idles: true, hangs: command}
		o := options(t, &fakeNode{idles: true}, hangs)
		o.Timeout = 5 * time.Second // the other node must answer within this time, even on a busy machine
		probes.Go(func() { fails(t, "no answer in 5s", o, hangs.mail) })
	}
}

// fails runs one round of a probe. The second node must make the round fail, with an error that
// contains one of the words in want, and no mailbox may be left.
func fails(t *testing.T, want string, o Options, mail *fakeMail) {
	o.Nodes[1].Name = "other"
	o.Count = 1
	r, err := Run(t.Context(), o)
	if (err == nil) != (len(r.Figures) > 0) { // Run succeeds only if the node failed after the first measurement
		t.Errorf("error %v, %+v", err, r)
	}
	if r.Failed != 1 || r.Rounds != 0 || r.InTime() || len(r.Faults) != 1 {
		t.Errorf("%+v", r)
		return
	}
	if f := r.Faults[0]; f.Count != 1 || f.First.IsZero() || !strings.HasPrefix(f.Error, "other: ") || !containsAny(f.Error, want) {
		t.Errorf("%+v, want %q", f, want)
	}
	if left := mail.names(); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func containsAny(s, words string) bool {
	for w := range strings.SplitSeq(words, "|") {
		if strings.Contains(s, w) {
			return true
		}
	}
	return false
}

// TestNoProbe: if the probe cannot run at all, Run returns the reason. If a further attempt would
// fail too, the probe ends in the first round.
func TestNoProbe(t *testing.T) {
	silent, err := testhost.FreeAddr() // reserved for this test, which does not listen there
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(*Options)
		want   string
		tries  int // number of failed rounds before it ends
	}{
		"one node":       {func(o *Options) { o.Nodes = o.Nodes[:1] }, "two nodes", 0},
		"wrong password": {func(o *Options) { o.Password = "guess" }, "login of ada", 0},
		"beyond LOGIN":   {func(o *Options) { o.Password = "sécret" }, "ASCII", 0},
		"nobody listens": {func(o *Options) { o.Nodes[1].Addr = silent }, "connection refused", 2},
		"no TLS there":   {func(o *Options) { o.Nodes[0].Security = ImplicitTLS }, "TLS: ", 0},
		"no such host":   {func(o *Options) { o.Nodes[0].Addr = "no..where:143" }, "no..where", 2}, // no valid name, so no name server is asked
	} {
		t.Run(name, func(t *testing.T) {
			one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
			o := options(t, one, two)
			c.change(&o)
			o.Retry = time.Millisecond
			if r, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), c.want) || r.Failed != c.tries {
				t.Errorf("%+v, %v, want %q after %d rounds", r, err, c.want, c.tries)
			}
		})
	}
	t.Run("mailbox exists", func(t *testing.T) {
		one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
		o := options(t, one, two)
		one.mail.add("theirs")
		o.Mailbox = "theirs"
		if _, err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), `CREATE refused: "it is there already"`) {
			t.Errorf("error %v", err)
		}
		if left := one.mail.names(); len(left) != 1 {
			t.Error("another's mailbox was deleted")
		}
	})
}

// TestStartTLSLacking: a server on this machine gets the password even if it does not offer
// STARTTLS.
func TestStartTLSLacking(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := options(t, one, two)
	o.Nodes[0].Security = StartTLS
	r, err := Run(t.Context(), o)
	check(t, one, r, err)
}

// TestInterrupt: when its context ends, a waiting probe returns its results and cleans up.
func TestInterrupt(t *testing.T) {
	one, mute := &fakeNode{idles: true}, &fakeNode{idles: true, silent: "EXPUNGE"}
	o := options(t, one, mute)
	o.Wait, o.Count = time.Hour, 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Each = func(s Sample) {
		if s.Kind == Flag {
			cancel() // it waits for an expunge that is never reported, or is about to wait
		}
	}
	r, err := Run(ctx, o)
	if figures := check(t, one, r, err); len(figures) != 2 || r.Rounds != 0 || !r.InTime() {
		t.Errorf("%+v", r)
	}
}

// TestInterruptEarly: if ctx ends before the first measurement, Run returns an error.
func TestInterruptEarly(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true, hangs: "LOGIN"}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := Run(ctx, options(t, one, two)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error %v", err)
	}
}

func TestParseNode(t *testing.T) {
	for s, want := range map[string]Node{
		"mail.example.org":       {"mail.example.org", "mail.example.org:993", ImplicitTLS},
		"mail.example.org:143":   {"mail.example.org:143", "mail.example.org:143", StartTLS},
		"imap://mail":            {"imap://mail", "mail:143", StartTLS},
		"imaps://[::1]":          {"imaps://[::1]", "[::1]:993", ImplicitTLS},
		"plain://127.0.0.1:1143": {"plain://127.0.0.1:1143", "127.0.0.1:1143", Plain},
		"n1=mail":                {"n1", "mail:993", ImplicitTLS},
		"n1=plain://mail:1":      {"n1", "mail:1", Plain},
		"=mail":                  {},
		"n1=":                    {},
		"http://mail":            {},
		"imaps://":               {},
		"imaps://mail/inbox":     {},
		"a:b:c":                  {},
	} {
		n, err := ParseNode(s)
		if n != want || (err == nil) != (want != Node{}) {
			t.Errorf("%s: %+v, %v", s, n, err)
		}
	}
}

// TestFigures: the percentiles are those of the sorted samples, and memory is bounded.
func TestFigures(t *testing.T) {
	var c collection
	for i := range 100 {
		c.add(Sample{From: "a", To: "b", Latency: time.Duration(100-i) * time.Millisecond})
	}
	c.add(Sample{From: "a", To: "b", Outcome: Missing, Latency: time.Hour})
	f := c.figures()[0]
	if f.Min != time.Millisecond || f.P50 != 50*time.Millisecond || f.P99 != 99*time.Millisecond || f.Max != 100*time.Millisecond ||
		f.Told != 100 || f.Missing != 1 {
		t.Errorf("%+v", f)
	}
	b, err := json.Marshal(f)
	if want := `{"from":"a","to":"b","kind":"append","told":100,"late":0,"missing":1,"min_ms":1,"p50_ms":50,"p99_ms":99,"max_ms":100}`; string(b) != want {
		t.Errorf("%s, %v; want %s", b, err, want)
	}
	for range keep {
		c.add(Sample{From: "a", To: "b", Latency: time.Second})
	}
	if f = c.figures()[0]; f.P50 != time.Second || f.Min != time.Millisecond || len(c.list[0].latest) != keep {
		t.Errorf("%+v, %d remembered", f, len(c.list[0].latest))
	}
}
