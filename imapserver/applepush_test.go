package imapserver_test

import (
	"context"
	"reflect"
	"slices"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/imapwire"
)

// A registration is a call of fakeDevices.Register.
type registration struct {
	mailboxes []string
	spelling  imapwire.Spelling
}

// fakeDevices implements imapserver.ApplePush.
type fakeDevices chan registration

func (fakeDevices) Seal(*auth.Login, auth.Credentials) uint64 { return 1 }
func (fakeDevices) Refused(context.Context, auth.Credentials) {}

func (d fakeDevices) Register(_ context.Context, _ string, _ uint64, a imapwire.ApplePush, s imapwire.Spelling) (string, error) {
	d <- registration{mailboxes: a.Mailboxes, spelling: s}
	return "topic", nil
}

// TestApplePushSpelling: a registration has the store's names, and those that the client has written.
func TestApplePushSpelling(t *testing.T) {
	const utf7Names = `inbox/Work "Entw&APw-rfe" Missing "&invalid"`
	stored := []string{"INBOX/Work", "Entwürfe"}
	calls := make(fakeDevices, 1)
	for name, c := range map[string]struct {
		enablesUTF8 bool
		names       string
		want        imapwire.Spelling
	}{
		"UTF-7": {
			names: utf7Names,
			want:  imapwire.Spelling{UTF7: true, Written: map[string]string{"INBOX/Work": "inbox/Work", "Entwürfe": "Entw&APw-rfe"}},
		},
		"UTF-8": {
			enablesUTF8: true,
			names:       `INBOX/Work "Entwürfe"`,
			want:        imapwire.Spelling{Written: map[string]string{"INBOX/Work": "INBOX/Work", "Entwürfe": "Entwürfe"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, imapserver.DefaultSettings())
			h.shutdown()
			h.options.ApplePush = calls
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
