package callout

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const server = "a:24"

var (
	errUnknown = errors.New("no such user")
	names      = []string{"ada", "bob", "cat"}
	outage     = Result{Refused: names, Missing: names, Err: errUnknown}
)

// memoryStore is the Store of one server.
type memoryStore struct{ Record }

func (m *memoryStore) Refusal(string) Record { return m.Record }
func (m *memoryStore) EndRefusal(string)     { m.Record = Record{At: time.Now()} }

func (m *memoryStore) BeginRefusal(_ string, v Verdict) {
	m.Record = Record{Verdict: &v, At: time.Now()}
}

// withCallout runs a test in fake time, while a callout of server is running.
func withCallout(t *testing.T, test func(*testing.T, *Tracker, *memoryStore)) {
	synctest.Test(t, func(t *testing.T) {
		tracker, store := new(Tracker), new(memoryStore)
		tracker.SetStore(store)
		tracker.Request(server)
		tracker.Begin()
		test(t, tracker, store)
	})
}

// TestStep checks the invariant of state with random events.
func TestStep(t *testing.T) {
	foreign := Result{Refused: names, Missing: names[:1], Err: errUnknown}
	smallest := Result{Refused: names[:MinRefused], Missing: names[:MinRefused], Err: errUnknown}
	results := []Result{{}, {Accepted: true}, outage, foreign, smallest}
	events := []event{tick{}, tick{}, requested{Interval}, returned{}, userRefused{}, delivered{}}
	r := rand.New(rand.NewPCG(1, 2))
	now := time.Unix(1e9, 0)
	var s state
	var stored Record
	var running, disproved bool
	for i := range 20_000 {
		now = now.Add(time.Duration(1+r.IntN(5)) * time.Second)
		if stored.Verdict != nil && r.IntN(20) == 0 { // another node ends it
			stored = Record{At: now}
			disproved = true
		}
		e := events[r.IntN(len(events))]
		var result Result
		if running && r.IntN(2) == 0 {
			result = results[r.IntN(len(results))]
			e = ended{result}
			running = false
		}
		_, isDelivery := e.(delivered)
		disproved = disproved || isDelivery
		begins := stored.Verdict == nil && len(result.Missing) >= MinRefused && !disproved
		ends := stored.Verdict != nil && (isDelivery || result.Accepted)

		var act action
		s, act = step(s, stored, e, now)
		if (act == beginVerdict) != begins || (act == endVerdict) != ends || act == runCallout && running {
			t.Fatalf("step %d: %#v has led to action %d", i, e, act)
		}
		switch act {
		case runCallout:
			running = true
			disproved = false
		case beginVerdict:
			stored = Record{Verdict: new(Verdict), At: now}
		case endVerdict:
			stored = Record{At: now}
		}
		if stored.Verdict != nil && !running && (s.due.IsZero() || s.due.Sub(now) > Interval) {
			t.Fatalf("step %d: no callout will end the verdict: %+v", i, s)
		}
	}
}

func TestRefusalAwaitsVerdict(t *testing.T) {
	withCallout(t, func(t *testing.T, tracker *Tracker, _ *memoryStore) {
		began := time.Now()
		time.AfterFunc(time.Second, func() { tracker.End(server, outage) })
		tracker.Await(t.Context(), server)
		if got := tracker.Status(server); !got.Deferring || time.Since(began) != time.Second {
			t.Errorf("got %+v after %v", got, time.Since(began))
		}
	})
}

// TestAvoidancePauses: otherwise no recipient would be routed to the server, and the verdict could not end.
func TestAvoidancePauses(t *testing.T) {
	withCallout(t, func(t *testing.T, tracker *Tracker, _ *memoryStore) {
		tracker.UserRefused(server)
		if tracker.Status(server).Avoid {
			t.Error("the server is avoided without a verdict")
		}
		tracker.End(server, outage)
		for _, want := range []time.Duration{firstAvoid, 2 * firstAvoid, 4 * firstAvoid, maxAvoid, maxAvoid} {
			began := time.Now()
			for tracker.Status(server).Avoid && time.Since(began) < time.Hour {
				tracker.UserRefused(server)
				time.Sleep(time.Second)
			}
			if got := time.Since(began); got != want {
				t.Errorf("avoided for %v, want %v", got, want)
			}
			tracker.UserRefused(server)
		}
	})
}

func TestReturnedServer(t *testing.T) {
	withCallout(t, func(t *testing.T, tracker *Tracker, _ *memoryStore) {
		tracker.End(server, outage)
		tracker.Returned(server)
		for range 2 { // the first callout finds nobody
			due := tracker.Begin()
			if got := tracker.Status(server); !got.Deferring || got.Avoid || len(due) != 1 {
				t.Errorf("got %+v, and callouts of %q", got, due)
			}
			tracker.End(server, Result{})
			time.Sleep(shortInterval)
		}
	})
}

func TestDismissal(t *testing.T) {
	withCallout(t, func(t *testing.T, tracker *Tracker, store *memoryStore) {
		tracker.End(server, outage)
		if got := tracker.Candidates(server, nil); len(got) != len(names) {
			t.Errorf("got %v, want the recipients of the verdict", got)
		}
		removed := Candidate{Name: "ada", Delivered: time.Now()}
		time.Sleep(Interval)
		store.Record = Record{Dismissed: true, At: time.Now()}
		due := tracker.Begin()
		if got := tracker.Status(server); got.Outage.Err != nil || got.Avoid || due != nil || tracker.Failures() != nil {
			t.Errorf("got %+v, and callouts of %q", got, due)
		}
		later := Candidate{Name: "bob", Delivered: time.Now()}
		if got := tracker.Candidates(server, []Candidate{removed, later}); !slices.Equal(got, []Candidate{later}) {
			t.Errorf("got %v, want only bob", got)
		}
	})
}

func TestOrderOfCandidates(t *testing.T) {
	withCallout(t, func(t *testing.T, tracker *Tracker, _ *memoryStore) {
		now := time.Now()
		want := []Candidate{
			{Name: "ada", Server: server, Delivered: now.Add(-3 * time.Minute)},
			{Name: "bob", Server: server, Delivered: now.Add(-2 * time.Minute), Refused: true},
			{Name: "eve", Server: "other:24", Delivered: now.Add(-time.Minute)},
			{Name: "joe", Server: "other:24", Delivered: now, Refused: true},
		}
		recipients := slices.Clone(want)
		slices.Reverse(recipients)
		if got := tracker.Candidates(server, recipients); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestSpread(t *testing.T) {
	var list []Candidate
	for minute := range 11 {
		list = append(list, Candidate{Delivered: time.Unix(int64(minute)*60, 0)})
	}
	var got []int64
	for _, c := range spread(list) {
		got = append(got, c.Delivered.Unix()/60)
	}
	if want := []int64{10, 9, 8, 0, 2, 4, 6, 1, 3, 5, 7}; !slices.Equal(got, want) {
		t.Errorf("got the minutes %d, want %d", got, want)
	}
}
