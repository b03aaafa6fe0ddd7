package storetest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"strconv"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testFilterDigest: a recipient has the digest of its scripts, wherever that is among the annotations.
func testFilterDigest(f *fixture) {
	a, inbox := f.user("ann")
	check := func(what, name string, want mailstore.FilterDigest) {
		f.Helper()
		to, err := f.store.Recipient(f.ctx, name)
		f.must(err)
		f.equal("account "+what, to.User.Account, a)
		f.equal("digest "+what, to.Filter, want)
	}
	check("without annotations", "ann", mailstore.FilterDigest{})
	comment := mailbox.Annotation{Mailbox: inbox, Name: "/shared/comment", Value: bytes.Repeat([]byte("long "), 20_000)}
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{comment}))
	check("without scripts", "ann", mailstore.FilterDigest{})

	cursor := f.end()
	digest := mailstore.FilterDigest{0: 0xff, 31: 0xfe}
	script := mailbox.Annotation{Name: mailbox.SievePrefix + "script/61", Value: []byte("keep;")}
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{script, {Name: mailstore.FilterAnnotation, Value: digest[:]}}))
	check("of an active script", "ann", digest)
	events, _ := f.feed(cursor, 10)
	f.equal("events of scripts", len(events), 0)

	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{comment}))
	f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ann"), mailbox.UserChange{Aliases: &[]string{"info"}}))
	check("of an alias", "info", digest)
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{{Name: mailstore.FilterAnnotation}}))
	check("of inactive scripts", "ann", mailstore.FilterDigest{})
	_, err := f.store.Recipient(f.ctx, "nobody")
	f.kind(err, mailbox.NonExistent)
}

// testChangeAnnotations: each change sees the result of the previous one.
func testChangeAnnotations(f *fixture) {
	a := f.account()
	addOne := func(current []mailbox.Annotation) ([]mailbox.Annotation, error) {
		return []mailbox.Annotation{{Name: mailbox.SievePrefix + strconv.Itoa(len(current)), Value: []byte{}}}, nil
	}
	const writers = 10
	errs := make([]error, writers)
	var running sync.WaitGroup
	for i := range writers {
		running.Go(func() { errs[i] = f.store.ChangeAnnotations(f.ctx, a, addOne) })
	}
	running.Wait()
	f.must(errors.Join(errs...))

	refusal := errors.New("no")
	err := f.store.ChangeAnnotations(f.ctx, a, func(current []mailbox.Annotation) ([]mailbox.Annotation, error) {
		changes, _ := addOne(current)
		return changes, refusal
	})
	f.equal("the error of the change is returned", errors.Is(err, refusal), true)
	list, err := f.store.Annotations(f.ctx, a)
	f.must(err)
	f.equal("number of annotations", len(list), writers)
}

// BenchmarkRecipient shows whether large scripts slow down the search for a recipient.
func BenchmarkRecipient(b *testing.B, store mailstore.Store) {
	for _, size := range []int{0, 940 << 10} {
		name := strconv.Itoa(size)
		u, err := store.AddUser(b.Context(), mailbox.User{Name: name}, nil)
		if err == nil && size > 0 {
			text := make([]byte, size)
			rand.Read(text) // which no database can compress
			err = store.Annotate(b.Context(), u.Account, []mailbox.Annotation{{Name: mailbox.SievePrefix + "script/61", Value: text}})
		}
		b.Run("scripts="+name, func(b *testing.B) {
			for err == nil && b.Loop() {
				_, err = store.Recipient(b.Context(), name)
			}
			if err != nil {
				b.Fatal(err)
			}
		})
	}
}
