package proxysim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/mailbox"
)

// TestWrites compares the effects of random writes with those on direct connections.
func TestWrites(t *testing.T) {
	for _, seed := range chosenSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { simulateWrites(t, newWriteScenario(seed)) })
	}
}

// TestResyncOnAnotherConnection: a write has its event even if the watcher then gets a connection that has not
// reported the write yet. These scenarios lead there in about one of ten runs.
func TestResyncOnAnotherConnection(t *testing.T) {
	runs := 5
	if testhost.Thorough() && !testing.Short() {
		runs = 50
	}
	for name, seed := range map[string]uint64{"EXPUNGE": 555, "APPEND": 5619} {
		t.Run(name, func(t *testing.T) {
			for range runs {
				simulateWrites(t, newWriteScenario(seed))
			}
		})
	}
}

// TestOnlyWrite runs each write as the first and last command of a session.
func TestOnlyWrite(t *testing.T) {
	kinds := append([]writeKind{appendMail}, selectedWrites...)
	for backend, hidden := range backendKinds {
		for _, leaves := range []departure{logsOut, unselects, renames, hangsUp, stopsItself} {
			t.Run(fmt.Sprint(backend, ", ", leaves), func(t *testing.T) {
				s := new(writeScenario)
				s.scenario = scenario{
					nodes:     1,
					hidden:    strings.Fields("OBJECTID " + hidden),
					noTrust:   true,
					roundTrip: 10 * time.Millisecond,
					clients:   []profile{{secret: phone}},
				}
				for _, kind := range kinds {
					st := writeStep{selects: "Work", kind: kind, target: "Work", choice: 1, departure: leaves, pause: time.Minute}
					s.writes = append(s.writes, st)
				}
				simulateWrites(t, s)
			})
		}
	}
}

// simulateWrites plays a scenario directly and through the proxy, and compares answers and mailboxes.
func simulateWrites(t *testing.T, s *writeScenario) {
	defer func() {
		if t.Failed() {
			t.Log(s)
		}
	}()
	var direct, proxied []string
	synctest.Test(t, func(t *testing.T) { direct = playWrites(t, s, false) })
	synctest.Test(t, func(t *testing.T) { proxied = playWrites(t, s, true) })
	for i := range min(len(direct), len(proxied)) {
		if !strings.HasSuffix(direct[i], "OK") && !strings.HasPrefix(direct[i], "* L") {
			t.Fatalf("the scenario fails without the proxy: %s", direct[i])
		}
		if proxied[i] != direct[i] {
			t.Fatalf("got\n%s\ndirectly\n%s", proxied[i], direct[i])
		}
	}
	if len(proxied) != len(direct) {
		t.Errorf("%d answers and mailboxes, directly %d", len(proxied), len(direct))
	}
}

// A promise is a change that a client has made in its selected mailbox. An event must name it.
type promise struct {
	change
	box mailbox.ID
	// shared is set if a client with another password has the mailbox selected too, and may be its publisher.
	shared bool
}

func (r *writeRun) promise(in *selection, ch change) {
	ch.place = place{phone.account(), in.name}
	ch.at = time.Now()
	shared := false
	for _, other := range r.selected {
		shared = shared || other.name == in.name && other.secret != in.secret
	}
	r.promised = append(r.promised, promise{change: ch, box: in.id, shared: shared})
}

// promiseNewMessage follows a write that has added a message to target. in may be nil.
func (r *writeRun) promiseNewMessage(in *selection, target string) {
	if in != nil && in.name == target {
		r.promise(in, change{kind: added, uid: slices.Max(r.uidsOf(target))})
	}
}

// isKeptBy reports whether an event names the change.
func (p *promise) isKeptBy(e mailbox.Event) bool {
	if e.Change == nil || e.Mailbox != p.box {
		return false
	}
	if p.kind != flagged {
		return p.namedBy(e.Change)
	}
	return slices.ContainsFunc(e.Change.Flags, func(f mailbox.FlagChange) bool {
		return f.UIDs.Contains(imap.UID(p.uid)) && slices.Contains(f.Flags.List(), imap.Flag(p.keyword))
	})
}

// checkPromises compares the published events with the clients' writes, and with the backend's messages.
func (r *writeRun) checkPromises(t *testing.T) {
	var events []mailbox.Event
	r.cluster.locked(func() { events = r.cluster.webhook })
	for _, p := range r.promised {
		present := r.uidsOf(p.place.mailbox)
		hidden := p.kind != expunged && !slices.Contains(present, p.uid) // one event may cover both changes
		if p.kind == expunged && p.shared && p.uid > firstMessages {
			// The message may have come and gone before the publisher has heard of it.
			arrival := promise{kind: added, uid: p.uid, box: p.box}
			hidden = !slices.ContainsFunc(events, arrival.isKeptBy)
		}
		if !hidden && !slices.ContainsFunc(events, p.isKeptBy) {
			t.Errorf("no event names the change %d %s of UID %d in %s at %s", p.kind, p.keyword, p.uid, p.place.mailbox, p.at.Format("04:05.000"))
		}
		for _, uid := range present {
			invented := promise{kind: expunged, uid: uid, box: p.box}
			if slices.ContainsFunc(events, invented.isKeptBy) {
				t.Errorf("an event reports the expunge of UID %d in %s, which exists", uid, p.place.mailbox)
			}
		}
	}
}
