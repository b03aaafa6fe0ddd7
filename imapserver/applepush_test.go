package imapserver_test

import (
	"context"
	"reflect"
	"slices"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/optional"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// A registration is a call of a plainDevices or a spellingDevices.
type registration struct {
	mailboxes []string
	spelling  optional.Spelling
}

// plainDevices has only the methods of imapserver.ApplePush.
type plainDevices chan registration

func (plainDevices) Seal(*mailbox.User, auth.Credentials) uint64 { return 1 }
func (plainDevices) Refused(context.Context, auth.Credentials)   {}

func (d plainDevices) Register(_ context.Context, _ string, _ uint64, a imapwire.ApplePush) (string, error) {
	d <- registration{mailboxes: a.Mailboxes}
	return "topic", nil
}

type spellingDevices struct{ plainDevices }

func (d spellingDevices) RegisterWithSpelling(_ context.Context, _ string, _ uint64, a imapwire.ApplePush, s optional.Spelling) (string, error) {
	d.plainDevices <- registration{mailboxes: a.Mailboxes, spelling: s}
	return "topic", nil
}

// TestApplePushSpelling: a registration has the store's names, and those that the client has written.
func TestApplePushSpelling(t *testing.T) {
	const utf7Names = `inbox/Work "Entw&APw-rfe" Missing "&invalid"`
	stored := []string{"INBOX/Work", "Entwürfe"}
	calls := make(plainDevices, 1)
	for name, c := range map[string]struct {
		devices     imapserver.ApplePush
		enablesUTF8 bool
		names       string
		want        optional.Spelling
	}{
		"UTF-7": {
			devices: spellingDevices{calls},
			names:   utf7Names,
			want:    optional.Spelling{UTF7: true, Written: map[string]string{"INBOX/Work": "inbox/Work", "Entwürfe": "Entw&APw-rfe"}},
		},
		"UTF-8": {
			devices:     spellingDevices{calls},
			enablesUTF8: true,
			names:       `INBOX/Work "Entwürfe"`,
			want:        optional.Spelling{Written: map[string]string{"INBOX/Work": "INBOX/Work", "Entwürfe": "Entwürfe"}},
		},
		"without the optional method": {devices: calls, names: utf7Names},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, imapserver.DefaultSettings())
			h.shutdown()
			h.options.ApplePush = c.devices
			server, err := imapserver.New(h.options)
			if err != nil {
				t.Fatal(err)
			}
			h.server = server
			h.closed = false
			client := h.login(h.listen(imapserver.ListenerOptions{}))
			client.ok("CREATE INBOX/Work")
			client.ok(`CREATE "Entw&APw-rfe"`)
			drafts := `"Entw&APw-rfe"`
			if c.enablesUTF8 {
				client.ok("ENABLE UTF8=ACCEPT")
				drafts = `"Entwürfe"`
			}

			client.ok("XAPPLEPUSHSERVICE aps-version 2 mailboxes (" + c.names + ")")
			got := <-calls
			if !slices.Equal(got.mailboxes, stored) || !reflect.DeepEqual(got.spelling, c.want) {
				t.Errorf("got %+v, want %q and %+v", got, stored, c.want)
			}
			client.ok("SELECT " + drafts) // later names are decoded again
		})
	}
}
