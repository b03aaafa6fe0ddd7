package admin

import (
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
)

func TestJoinEvents(t *testing.T) {
	node := func(name, lastError string) Events {
		return Events{
			Receivers: []Receiver{
				{Name: "crm", Dead: 1, Failures: 2, Error: lastError},
				{Name: "crm", Shard: "upstream", Dead: 2, Home: name, Failures: 1},
			},
			Dead: []HomedEvent{{DeadEvent{ID: "1"}, ""}, {DeadEvent{ID: "upstream:9"}, name}, {DeadEvent{ID: "upstream:10"}, name}},
		}
	}
	all := joinEvents([]Events{node("n2", ""), node("n1", "status 500")})
	var got []string
	for _, r := range all.Receivers {
		got = append(got, fmt.Sprintf("%s/%s %d %d %s", r.Home, r.Shard, r.Dead, r.Failures, r.Error))
	}
	for _, d := range all.Dead {
		got = append(got, d.Home+"/"+d.ID)
	}
	want := []string{"/ 1 4 status 500", "n1/upstream 2 1 ", "n2/upstream 2 1 ", "/1", "n1/upstream:9", "n1/upstream:10", "n2/upstream:9", "n2/upstream:10"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// storeAndProxy has a second database, as a node with a store and backends has.
type storeAndProxy struct {
	mailstore.Store
	upstream mailstore.Groups
}

func (s storeAndProxy) GroupSources() []mailstore.GroupSource {
	return append(s.Store.GroupSources(), mailstore.GroupSource{Name: "upstream", Groups: s.upstream})
}

func TestChangeEventsInOneShard(t *testing.T) {
	open := func() mailstore.Store { return memory.New(memory.Options{}).Open(memory.Node{}) }
	for _, shard := range []string{"", "upstream"} {
		s := &Service{Store: storeAndProxy{open(), open().GroupSources()[0].Groups}}
		for _, source := range s.Store.GroupSources() {
			if _, err := source.LeaseGroup(t.Context(), "crm", "n1", 1); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := s.Do(t.Context(), ChangeEventGroup{Group: "crm", Paused: new(true)}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.ChangeEvents(t.Context(), EventChange{Do: EventsResume, Shard: shard, Group: "crm"}); err != nil {
			t.Fatal(err)
		}
		receivers := s.LocalEvents(t.Context(), 1).Receivers
		if len(receivers) != 2 || receivers[0].Paused != (shard != "") || receivers[1].Paused != (shard == "") {
			t.Errorf("after resuming the shard %q: %+v", shard, receivers)
		}
	}
}
