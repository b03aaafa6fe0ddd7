package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// TestExpungeOld: only mailboxes with the setting expunge lose their old messages.
func TestExpungeOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		must := (&testSite{t: t}).must
		ctx, store := t.Context(), memory.New(memory.Options{}).Open(memory.Node{Publish: func([]mailbox.Event) {}})
		defer store.Close()
		u, err := store.AddUser(ctx, mailbox.User{Name: "ada"}, []mailstore.NewMailbox{{Name: "Trash"}, {Name: "Archive"}})
		must(err)
		draft, err := store.Receive(ctx, strings.NewReader("Subject: old\r\n\r\n"), 100)
		must(err)
		defer draft.Discard()
		left := map[string]uint32{"Trash": 0, "Archive": 1}
		for name := range left {
			box, err := store.Lookup(ctx, u.Account, name)
			must(err)
			_, err = store.Append(ctx, box.ID, []mailstore.Incoming{{Draft: draft}})
			must(err)
		}

		c := config.Default()
		c.Mailboxes.Default = []config.Mailbox{{Name: "Trash", Expunge: day}, {Name: "Archive"}}
		s := &Server{Node: bareNode(c, zerolog.Nop()), admin: &admin.Service{Store: store, ParseKeys: parseKeys(store, nil)}}
		running, stop := context.WithTimeout(ctx, 4*day)
		defer stop()
		s.expungeOld(running)

		for name, want := range left {
			box, err := store.Lookup(ctx, u.Account, name)
			must(err)
			if box.Counts.Messages != want {
				t.Errorf("%s has %d messages, want %d", name, box.Counts.Messages, want)
			}
		}
	})
}
