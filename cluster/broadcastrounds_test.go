package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/mailbox"
)

// A packetRecorder is a packetNetwork that keeps the datagrams. It cannot reach the member "broken".
type packetRecorder struct {
	mu     sync.Mutex
	byName map[string][][]byte
}

func (r *packetRecorder) SendPacket(to Member, b []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if to.Name == "broken" {
		return errors.New("no route")
	}
	r.byName[to.Name] = append(r.byName[to.Name], b)
	return nil
}

// take returns the numbers of datagrams and broadcasts that a member has got since the last call.
func (r *packetRecorder) take(t *testing.T, name string) (datagrams, broadcasts int) {
	t.Helper()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, datagram := range r.byName[name] {
		frames, err := parsePacket(datagram)
		if name == "old" {
			frames, err = [][]byte{datagram}, nil
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, frame := range frames {
			if f, err := codec.Decode(frame); err != nil || len(f.Events) != 1 {
				t.Fatalf("%s cannot read a broadcast: %v", name, err)
			}
		}
		datagrams++
		broadcasts += len(frames)
	}
	delete(r.byName, name)
	return datagrams, broadcasts
}

func changes(count int) []mailbox.Event {
	var events []mailbox.Event
	for range count {
		events = append(events, change(mailbox.NewID(), 1))
	}
	return events
}

// TestRounds shows when broadcasts leave, and in which form.
func TestRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{members: newMembers("self", zerolog.Nop()), times: timesOf[LAN], log: zerolog.Nop()}
		join := func(name string, about meta) {
			n.members.present(name, netip.MustParseAddrPort("127.0.0.1:1"), about.append(nil))
		}
		bc := newBroadcaster(n)
		network := &packetRecorder{byName: map[string][][]byte{}}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go bc.sendRounds(ctx, network)
		want := func(name string, wantDatagrams, wantBroadcasts int) {
			t.Helper()
			datagrams, broadcasts := network.take(t, name)
			if datagrams != wantDatagrams || broadcasts != wantBroadcasts {
				t.Errorf("%s got %d broadcasts in %d datagrams, want %d in %d", name, broadcasts, datagrams, wantBroadcasts, wantDatagrams)
			}
		}

		join("self", meta{})
		bc.send(changes(1)) // nobody is there to get it
		synctest.Wait()
		join("broken", meta{})
		join("new", meta{})

		bc.send(changes(1))
		want("new", 1, 1)
		bc.send(changes(5))
		want("new", 0, 0)
		time.Sleep(n.times.gossip)
		want("new", 1, 5+1)
		time.Sleep(time.Hour)
		want("new", 1, 5)
		want("self", 0, 0)

		// A burst is spread over several rounds, and is through within a second.
		const burst = 4000
		bc.send(changes(burst))
		if datagrams, _ := network.take(t, "new"); datagrams == 0 || datagrams > 20 {
			t.Errorf("%d datagrams at once", datagrams)
		}
		time.Sleep(time.Second)
		if waiting, dropped := bc.queue.figures(); waiting != 0 || dropped != 0 {
			t.Errorf("%d broadcasts wait, %d were dropped", waiting, dropped)
		}
	})
}

func TestChooseReceivers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for size, want := range map[int]int{0: 0, 1: 0, 2: 1, 9: 8, 10: 8, 100: 12} {
		reached := map[string]bool{}
		for range 200 {
			var members []Member
			for i := range size {
				members = append(members, Member{Name: fmt.Sprint(i), Self: i == 0})
			}
			chosen := map[string]bool{}
			for _, m := range chooseReceivers(members, random) {
				chosen[m.Name] = true
				reached[m.Name] = true
			}
			if len(chosen) != want || chosen["0"] {
				t.Fatalf("%d members: chose %v, want %d others", size, chosen, want)
			}
		}
		if len(reached) < size-1 {
			t.Errorf("%d members: only %d are ever chosen", size, len(reached))
		}
	}
}

// TestBurstOfBroadcasts shows that gossip alone carries the hints of 1,000 deliveries at once.
func TestBurstOfBroadcasts(t *testing.T) {
	all := startAllBy(t, 3, Broadcasts, func(*Options) {})
	const hints = 2000
	all[0].Send(changes(hints))
	for _, m := range all[1:] {
		await(t, "all hints", func() bool { return m.Stats().GossipTold == hints })
	}
	if missed := all[0].Stats().GossipMissed; missed != 0 {
		t.Errorf("the sender has dropped %d broadcasts", missed)
	}
}

func TestPackets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var frames, got [][]byte
		for i, size := range rapid.SliceOf(rapid.IntRange(1, maxBroadcast)).Draw(t, "sizes") {
			frames = append(frames, slices.Repeat([]byte{byte(i)}, size))
		}
		for _, packet := range packetsOf(frames) {
			parsed, err := parsePacket(packet)
			if err != nil || len(packet) > maxPacket || isMessage(packet) {
				t.Fatalf("a packet of %d bytes: %v", len(packet), err)
			}
			got = append(got, parsed...)
		}
		if !slices.EqualFunc(got, frames, slices.Equal) {
			t.Fatalf("got %d frames, want %d", len(got), len(frames))
		}
	})
}

func FuzzPacket(f *testing.F) {
	f.Add(packetsOf([][]byte{{1}, {2, 3}})[0])
	f.Add([]byte{messageVersion, packetKind, 0})
	f.Add([]byte{messageVersion, packetKind, 1})
	f.Add([]byte{messageVersion, packetKind, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		frames, _ := parsePacket(b)
		if 2*len(frames) > len(b) {
			t.Fatalf("%d frames in %d bytes", len(frames), len(b))
		}
	})
}

// TestBroadcastGaps shows that lost broadcasts count, and late ones do not.
func TestBroadcastGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gaps broadcastGaps
		arrive := func(origin uint64, numbers ...uint64) {
			for _, number := range numbers {
				gaps.arrived(broadcastID{origin: origin, number: number})
			}
		}
		want := func(what string, lost uint64) {
			t.Helper()
			if got := gaps.count(); got != lost {
				t.Errorf("%s: %d lost, want %d", what, got, lost)
			}
		}
		arrive(1, 100, 99, 101, 105)
		arrive(2, 7, 8)
		want("before the wait", 0)
		arrive(1, 103)
		time.Sleep(gapWait)
		want("after the wait", 2)
		want("again", 2)

		arrive(2, 8+maxGaps+2)
		want("more than can be awaited", 2+maxGaps+1)
		arrive(3, 1, math.MaxUint64)
		for origin := range uint64(3 * maxInbounds) {
			arrive(10+origin, 1, 3)
		}
		if len(gaps.highest) > maxInbounds || len(gaps.missing) > maxGaps {
			t.Errorf("%d origins and %d gaps are remembered", len(gaps.highest), len(gaps.missing))
		}
	})
}

// TestOnlyRoundsTakeBroadcasts: memberlist would spend the copies of a broadcast on dead members. A
// network without datagrams still gets them.
func TestOnlyRoundsTakeBroadcasts(t *testing.T) {
	type withoutPackets struct{ Network }
	type withPackets struct {
		Network
		packetNetwork
	}
	for _, c := range []struct {
		network Network
		want    int
	}{{withoutPackets{}, 1}, {withPackets{}, 0}} {
		n := &Node{members: newMembers("self", zerolog.Nop()), network: c.network, log: zerolog.Nop()}
		for _, name := range []string{"self", "other"} {
			n.members.present(name, netip.MustParseAddrPort("127.0.0.1:1"), new(meta).append(nil))
		}
		n.broadcaster = newBroadcaster(n)
		n.broadcaster.send(changes(1))
		if got := len(delegate{n}.Broadcasts(0, maxPacket)); got != c.want {
			t.Errorf("%T gets %d broadcasts, want %d", c.network, got, c.want)
		}
	}
}
