package director

import (
	"errors"
	"testing"
	"time"
)

// The users and servers in tests of the pure rule.
const (
	ada, bob         = 1, 2
	serverA, serverB = 10, 20
)

// shortTerms let tests try each instant.
var shortTerms = terms{Lease: 8, Pause: 4}

// A ballot is a voter with numbered requests.
type ballot struct {
	*voter
	t      *testing.T
	number uint64
}

func newBallot(t *testing.T, silence time.Duration) *ballot {
	return &ballot{voter: newVoter(0, silence), t: t}
}

func (b *ballot) send(now instant, node uint64, terms terms, questions ...question) reply {
	b.t.Helper()
	b.number++
	r, err := b.answer(now, &request{terms: terms, node: node, number: b.number, questions: questions})
	if err != nil {
		b.t.Fatal(err)
	}
	return r
}

// consent returns the kind of the vote on ada.
func (b *ballot) consent(now instant, node, server uint64) byte {
	b.t.Helper()
	return b.send(now, node, shortTerms, question{askConsent, ada, server}).votes[0].kind
}

// TestLateRelease: a release that arrives after a later request does not end the consent from that request.
func TestLateRelease(t *testing.T) {
	b := newBallot(t, 0)
	b.consent(0, 1, serverA)
	for number := range b.number + 1 {
		release := &request{terms: shortTerms, node: 1, number: number, questions: []question{{kind: askRelease, user: ada}}}
		if _, err := b.answer(0, release); !errors.Is(err, errOutdated) {
			t.Errorf("a release with the number %d: %v", number, err)
		}
	}
	if got := b.consent(0, 2, serverB); got != inUse {
		t.Errorf("the second node: got the vote %d", got)
	}
}

// TestVotesAtEachInstant lets a second node ask for a user whom the first one got at the instant 0.
func TestVotesAtEachInstant(t *testing.T) {
	leaseEnd := instant(shortTerms.Lease)
	for now := range instant(20) {
		for _, released := range []bool{false, true} {
			for _, server := range []uint64{serverA, serverB} {
				b := newBallot(t, 0)
				b.consent(0, 1, serverA)
				left := leaseEnd
				if released {
					b.send(0, 1, shortTerms, question{kind: askRelease, user: ada})
					left = 0
				}
				want := yes
				switch {
				case server == serverA:
				case !released && now <= leaseEnd:
					want = inUse
				case now < left.add(shortTerms.Pause):
					want = later
				}
				if got := b.consent(now, 2, server); got != want {
					t.Errorf("at %d, released %v, for %d: got the vote %d, want %d", now, released, server, got, want)
				}
				b.forget(100)
				if len(b.sessions)+len(b.left)+len(b.leaving)+b.consents != 0 {
					t.Errorf("the voter still remembers %+v", b.voter)
				}
			}
		}
	}
}

func TestPauseBeginsWithLastRelease(t *testing.T) {
	b := newBallot(t, 0)
	release := question{kind: askRelease, user: ada}
	b.consent(0, 1, serverA)
	b.consent(0, 2, serverA)
	b.send(0, 1, shortTerms, release)
	b.send(0, 1, shortTerms, release)
	if len(b.left) != 0 || b.consents != 1 {
		t.Errorf("after one of two releases: got %+v", b.voter)
	}
	b.send(0, 2, terms{Lease: shortTerms.Lease}, release)
	if len(b.left) != 0 {
		t.Errorf("without a pause: got the departures %v", b.left)
	}
}

func TestSilenceAtEachInstant(t *testing.T) {
	const silence = 20
	for now := range instant(2 * silence) {
		b := newBallot(t, silence)
		r := b.send(now, 1, shortTerms, question{askConsent, ada, serverA})
		votes := now >= silence
		if (r.session != 0) != votes || (r.votes[0].kind == yes) != votes || (b.promised(now) < silence) != votes {
			t.Errorf("at %d: got %+v, and a promise of %d", now, r, b.promised(now))
		}
		if want := now >= instant(silence).add(shortTerms.reliedOn()); b.isSettled(now) != want {
			t.Errorf("at %d, with an incomplete node: settled is %v", now, !want)
		}

		b = newBallot(t, silence)
		b.send(now, 1, terms{Lease: shortTerms.Lease, Complete: true})
		if b.isSettled(now) != votes {
			t.Errorf("at %d, with a complete node: settled is %v", now, !votes)
		}
		b.send(now, 2, shortTerms)
		if b.isSettled(now) != votes {
			t.Errorf("at %d, with a further node: settled is %v", now, !votes)
		}
	}
}

// TestShorterLeaseKeepsPromise: the node may not get the reply, and still count on the longer lease.
func TestShorterLeaseKeepsPromise(t *testing.T) {
	shorter := terms{Lease: shortTerms.Lease / 2}
	for now := range instant(shortTerms.Lease) {
		b := newBallot(t, 0)
		b.send(0, 1, shortTerms)
		b.send(now, 1, shorter)
		want := shortTerms.Lease + shortTerms.Pause
		if now.add(shorter.Lease) >= instant(shortTerms.Lease) {
			want = shorter.Lease
		}
		if got := b.promised(now); got != want {
			t.Errorf("at %d: got a promise of %d, want %d", now, got, want)
		}
	}
}

func TestConsentsAreLimited(t *testing.T) {
	b := newBallot(t, 0)
	b.consents = maxConsents - 1
	r := b.send(0, 1, shortTerms, question{askConsent, ada, serverA}, question{askConsent, bob, serverA})
	if r.votes[0].kind != yes || r.votes[1].kind != later {
		t.Errorf("got %+v, want one further consent", r.votes)
	}
}

func TestReplyHasEachListOnce(t *testing.T) {
	b := newBallot(t, 0)
	listing := terms{Lease: shortTerms.Lease, Voters: []string{"n1"}}
	b.send(0, 1, listing)
	b.send(0, 2, listing)
	if r := b.send(0, 3, shortTerms); len(r.lists) != 1 {
		t.Errorf("got the lists %q, want one", r.lists)
	}
}
