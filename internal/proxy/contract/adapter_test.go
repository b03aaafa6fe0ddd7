package contract

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// basic is a store without optional methods. It knows only INBOX.
type basic struct{ mailstore.Remote }

func (basic) Known(name string, _ bool) (mailstore.Info, bool) {
	return mailstore.Info{Name: name}, name == "INBOX"
}

func (basic) Names(context.Context) ([]mailstore.Info, error) {
	return []mailstore.Info{{Name: "INBOX"}}, nil
}

func (basic) Fetch(_ context.Context, _ mailbox.ID, uids imap.UIDSet, _ *imapwire.FetchItems) mailstore.Relayed {
	return answer{uids: uids}
}

type answer struct {
	mailstore.Relayed
	uids, gaps imap.UIDSet
}

// full has all optional methods. Each result differs from the fallback.
type full struct{ basic }

type selectKey struct{}

func (full) ForwardsSelect() bool                            { return true }
func (full) FirstUnseen(context.Context) (uint32, uint32)    { return 3, 4 }
func (full) TrackedID(box mailbox.ID) mailbox.ID             { return mailbox.ID{box[0] + 1} }
func (full) Owner() uint64                                   { return 5 }
func (full) IsOutage(string, error) bool                     { return true }
func (full) IsPolled(context.Context, mailbox.ID) bool       { return true }
func (full) Size(context.Context, mailbox.ID) (int64, error) { return 6, nil }
func (full) ContentKey(mailbox.ID) uint64                    { return 7 }
func (full) MayUseMaster() bool                              { return false }
func (full) MayLackModSeqs() bool                            { return false }
func (full) Clients() int                                    { return 1 }
func (full) ClientDelimiter() byte                           { return '.' }
func (full) Alerts(cursor uint32) ([]string, uint32)         { return []string{"full"}, cursor + 1 }

func (full) BeginSelect(ctx context.Context, writes bool) context.Context {
	return context.WithValue(ctx, selectKey{}, writes)
}

func (full) Poll(_ context.Context, box mailbox.ID) (*mailbox.Change, error) {
	return &mailbox.Change{Mailbox: box}, nil
}

func (full) Close(_ context.Context, box mailbox.ID) (*mailbox.Change, error) {
	return &mailbox.Change{Mailbox: box}, nil
}

func (full) Appended(_ context.Context, box mailbox.ID, _ imap.UID) *mailbox.Change {
	return &mailbox.Change{Mailbox: box}
}

func (full) Destination(_ context.Context, name string) (mailstore.Info, func(), error) {
	return mailstore.Info{Name: "to " + name}, func() {}, nil
}

func (full) NamesWithPrefix(_ context.Context, prefix string) ([]mailstore.Info, error) {
	return []mailstore.Info{{Name: prefix}}, nil
}

func (full) FetchAcross(_ context.Context, _ mailbox.ID, uids, gaps imap.UIDSet, _ *imapwire.FetchItems) mailstore.Relayed {
	return answer{uids: uids, gaps: gaps}
}

func (full) Sort(context.Context, mailbox.ID, imap.UIDSet, []imapwire.SortCriterion) []imap.UID {
	return []imap.UID{3, 1}
}

func (full) Thread(context.Context, mailbox.ID, imap.UIDSet, imap.ThreadAlgorithm) []byte {
	return []byte("(1 3)")
}

type store interface {
	mailstore.Remote
	mailstore.Relay
}

type keyedCredential struct{ mailbox.Credential }

func (keyedCredential) Key() uint64 { return 8 }

func results(values ...any) []any { return values }

// callAll returns the results of all optional methods.
func callAll(ctx context.Context, boxes Mailboxes, messages Messages) map[string]any {
	box := mailbox.ID{1}
	uids := imap.UIDSetNum(1, 3)
	destination := func(name string) []any {
		info, done, err := boxes.Destination(ctx, name)
		return results(info.Name, done != nil, err)
	}
	return map[string]any{
		"ForwardsSelect":    boxes.ForwardsSelect(),
		"BeginSelect":       boxes.BeginSelect(ctx, true).Value(selectKey{}),
		"FirstUnseen":       fmt.Sprint(boxes.FirstUnseen(ctx)),
		"TrackedID":         boxes.TrackedID(box),
		"Owner":             boxes.Owner(),
		"Poll":              results(boxes.Poll(ctx, box)),
		"IsOutage":          boxes.IsOutage("COPY", context.Canceled),
		"IsPolled":          boxes.IsPolled(ctx, box),
		"known Destination": destination("INBOX"),
		"Destination":       destination("Work"),
		"Appended":          boxes.Appended(ctx, box, 1),
		"Close":             results(boxes.Close(ctx, box)),
		"Size":              results(boxes.Size(ctx, box)),
		"NamesWithPrefix":   results(boxes.NamesWithPrefix(ctx, "Work")),
		"ContentKey":        boxes.ContentKey(box),
		"Clients":           boxes.Clients(),
		"MayUseMaster":      boxes.MayUseMaster(),
		"MayLackModSeqs":    boxes.MayLackModSeqs(),
		"ClientDelimiter":   boxes.ClientDelimiter(),
		"Alerts":            fmt.Sprint(boxes.Alerts(9)),
		"FetchAcross":       messages.FetchAcross(ctx, box, uids, imap.UIDSetNum(2), nil),
		"Sort":              messages.Sort(ctx, box, uids, nil),
		"Thread":            messages.Thread(ctx, box, uids, imap.ThreadReferences),
	}
}

// TestPartialStores: a store with one optional interface gets its methods called, and the fallbacks
// for all others.
func TestPartialStores(t *testing.T) {
	var noChange *mailbox.Change
	fallbacks := map[string]any{
		"ForwardsSelect":    false,
		"BeginSelect":       nil,
		"FirstUnseen":       "0 0",
		"TrackedID":         mailbox.ID{1},
		"Owner":             uint64(0),
		"Poll":              results(noChange, nil),
		"IsOutage":          false,
		"IsPolled":          false,
		"known Destination": results("INBOX", true, nil),
		"Destination":       results("", false, ErrNotForwarded),
		"Appended":          noChange,
		"Close":             results(noChange, ErrNotForwarded),
		"Size":              results(int64(0), nil),
		"NamesWithPrefix":   results([]mailstore.Info{{Name: "INBOX"}}, nil),
		"ContentKey":        keyedCredential{}.Key(),
		"Clients":           2,
		"MayUseMaster":      true,
		"MayLackModSeqs":    true,
		"ClientDelimiter":   byte(0),
		"Alerts":            "[] 9",
		"FetchAcross":       answer{uids: imap.UIDSetNum(1, 3)},
		"Sort":              []imap.UID(nil),
		"Thread":            []byte(nil),
	}
	direct := callAll(t.Context(), full{}, full{})
	for _, c := range []struct {
		has   []string
		store store
	}{
		{nil, basic{}},
		{[]string{"MayUseMaster"}, struct {
			basic
			MasterReporter
		}{basic{}, full{}}},
		{[]string{"MayLackModSeqs"}, struct {
			basic
			ModSeqReporter
		}{basic{}, full{}}},
		{[]string{"ForwardsSelect", "BeginSelect", "FirstUnseen"}, struct {
			basic
			SelectForwarder
		}{basic{}, full{}}},
		{[]string{"TrackedID"}, struct {
			basic
			TrackingScope
		}{basic{}, full{}}},
		{[]string{"Owner"}, struct {
			basic
			mailstore.Owned
		}{basic{}, full{}}},
		{[]string{"Poll"}, struct {
			basic
			mailstore.Poller
		}{basic{}, full{}}},
		{[]string{"IsOutage"}, struct {
			basic
			OutageReporter
		}{basic{}, full{}}},
		{[]string{"IsPolled"}, struct {
			basic
			PollReporter
		}{basic{}, full{}}},
		{[]string{"Destination", "known Destination"}, struct {
			basic
			DestinationFinder
		}{basic{}, full{}}},
		{[]string{"Appended"}, struct {
			basic
			AppendReporter
		}{basic{}, full{}}},
		{[]string{"Close"}, struct {
			basic
			CloseForwarder
		}{basic{}, full{}}},
		{[]string{"Size"}, struct {
			basic
			Sizer
		}{basic{}, full{}}},
		{[]string{"NamesWithPrefix"}, struct {
			basic
			mailstore.PrefixLister
		}{basic{}, full{}}},
		{[]string{"ContentKey"}, struct {
			basic
			ContentKeyer
		}{basic{}, full{}}},
		{[]string{"Clients"}, struct {
			basic
			ClientCounter
		}{basic{}, full{}}},
		{[]string{"ClientDelimiter"}, struct {
			basic
			DelimiterReporter
		}{basic{}, full{}}},
		{[]string{"Alerts"}, struct {
			basic
			mailstore.Alerter
		}{basic{}, full{}}},
		{[]string{"FetchAcross"}, struct {
			basic
			SpanFetcher
		}{basic{}, full{}}},
		{[]string{"Sort"}, struct {
			basic
			Sorter
		}{basic{}, full{}}},
		{[]string{"Thread"}, struct {
			basic
			Threader
		}{basic{}, full{}}},
	} {
		boxes := MailboxesOf(c.store, keyedCredential{})
		for method, got := range callAll(t.Context(), boxes, MessagesOf(c.store)) {
			want := fallbacks[method]
			if slices.Contains(c.has, method) {
				want = direct[method]
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("store with %q: %s returns %v, want %v", c.has, method, got, want)
			}
		}
	}
}

func TestContentKeyWithoutCredential(t *testing.T) {
	owned := struct {
		basic
		mailstore.Owned
	}{basic{}, full{}}
	if got := MailboxesOf(owned, nil).ContentKey(mailbox.ID{1}); got != owned.Owner() {
		t.Errorf("the key is %d, want the owner's number", got)
	}
}

// scoped has optional methods only after it is bound to a credential.
type scoped struct{ basic }

func (scoped) For(mailbox.Credential) mailstore.Remote { return full{} }

func TestCompleteStoreNeedsNoAdapter(t *testing.T) {
	if got := MailboxesOf(scoped{}, keyedCredential{}); got != (full{}) {
		t.Errorf("the Mailboxes are a %T", got)
	}
	if got := MessagesOf(full{}); got != (full{}) {
		t.Errorf("the Messages are a %T", got)
	}
}

func TestNilCredentialIsNotBound(t *testing.T) {
	if got := MailboxesOf(scoped{}, nil); got == (full{}) {
		t.Error("For was called")
	}
}

func TestWatcherOf(t *testing.T) {
	for passer, watches := range map[mailstore.Passer]bool{
		nil:                          false,
		struct{ mailstore.Passer }{}: false,
		struct{ Passer }{}:           true,
	} {
		if got := WatcherOf(passer); (got != nil) != watches {
			t.Errorf("%T has the watcher %v", passer, got)
		}
	}
}

// flaggedAnswer reports \Seen after it was asked for flags.
type flaggedAnswer struct {
	answer
	asked bool
}

func (a *flaggedAnswer) AskFlags() { a.asked = true }

func (a *flaggedAnswer) Flags() (mailbox.Flags, bool) {
	return mailbox.Flags{System: mailbox.Seen}, a.asked
}

func TestFlags(t *testing.T) {
	flagged := new(flaggedAnswer)
	AskFlags(flagged)
	if flags, sent := Flags(flagged); !sent || flags.System != mailbox.Seen {
		t.Errorf("an Answer reports %v, %t", flags, sent)
	}
	AskFlags(answer{})
	if _, sent := Flags(answer{}); sent {
		t.Error("an answer without the methods reports flags")
	}
}
