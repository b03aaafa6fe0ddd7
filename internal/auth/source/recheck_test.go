package source

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A fixedEntry is a Finder with one answer.
type fixedEntry struct {
	Backend
	entry Entry
	err   error
}

func (f *fixedEntry) Find(context.Context, Login) (Entry, error) { return f.entry, f.err }

// TestRevoked changes the source that has verified a login, and the one before it.
func TestRevoked(t *testing.T) {
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		change func(earlier, own *fixedEntry)
		want   bool
	}{
		"nothing":              {func(_, _ *fixedEntry) {}, false},
		"outage":               {func(_, own *fixedEntry) { own.err = errors.New("down") }, false},
		"no lookup":            {func(_, own *fixedEntry) { own.err = ErrNoLookup }, false},
		"earlier one is down":  {func(earlier, _ *fixedEntry) { earlier.err = errors.New("down") }, false},
		"earlier one, no hash": {func(earlier, _ *fixedEntry) { earlier.err = nil }, false},
		"own network":          {func(_, own *fixedEntry) { own.entry.From = only(netip.IPv6Loopback()) }, false},
		"other network":        {func(_, own *fixedEntry) { own.entry.From = only(netip.MustParseAddr("192.0.2.1")) }, true},
		"earlier one decides":  {func(earlier, _ *fixedEntry) { *earlier = fixedEntry{entry: Entry{hasPassword: true}} }, true},
		"removed":              {func(_, own *fixedEntry) { own.err = ErrUnknown }, true},
		"faulty entry":         {func(_, own *fixedEntry) { own.err = errEntry }, true},
		"disabled":             {func(_, own *fixedEntry) { own.entry.Disabled = true }, true},
		"nologin":              {func(_, own *fixedEntry) { own.entry.NoLogin = true }, true},
		"locked":               {func(_, own *fixedEntry) { own.entry.locked = true }, true},
		"new password":         {func(_, own *fixedEntry) { own.entry.password = "new" }, true},
		"other account":        {func(_, own *fixedEntry) { own.entry.Names = []string{"bob"} }, true},
		"other server":         {func(_, own *fixedEntry) { own.entry.Place.Elsewhere = true }, true},
	} {
		earlier, own := &fixedEntry{err: ErrUnknown}, &fixedEntry{entry: Entry{Names: []string{"ada"}, password: "old"}}
		source := func(name string, b Backend) *Source {
			all := func(string) bool { return true }
			return NewSource(SourceOptions{Name: name, Serves: all, Backend: b, Timeout: time.Minute, Connections: 1, Remember: time.Hour, Size: 9})
		}
		set := NewSet(Options{Sources: []*Source{source("earlier", earlier), source("own", own)}, Names: names})
		revoked := func() bool {
			login := mailbox.SourceLogin{Source: "own", User: "a.lovelace"}
			return set.Revoked(t.Context(), login, "ada", netip.IPv6Loopback(), func(digest string) bool { return digest == "old" })
		}
		before := revoked()
		c.change(earlier, own)
		if after := revoked(); before || after != c.want {
			t.Errorf("%s: revoked before the change: %v, after it: %v", name, before, after)
		}
	}
}
