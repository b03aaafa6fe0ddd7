package push

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

func TestAppleDevicesExpire(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Close() // a month of sweeps would take long
		w.Service = New(w.o)
		w.must(w.loadCertificate())
		w.register(deviceToken)
		time.Sleep(registrationLife - time.Hour)
		w.register(deviceToken)
		time.Sleep(registrationLife - time.Hour)
		w.hasDevices(1)
		time.Sleep(2 * time.Hour)
		w.hasDevices(0)
		w.node(w.o)
		if synctest.Wait(); len(w.entries.list(devicesEntry)) > 0 {
			w.Error("the device is still stored")
		}
	})
}

func TestBadDevices(t *testing.T) {
	inWorld(t, func(w *world) {
		inbox := []string{"INBOX"}
		for want, d := range map[string]Device{
			"no server of this kind":  {Kind: Apple, Token: deviceToken, Folders: inbox},
			"server must be https://": {Kind: Ntfy, Server: ntfyURL + "/../other", Topic: "t", Folders: inbox},
			"needs a topic":           {Kind: Ntfy, Topic: "a/b", Folders: inbox},
			"needs the token":         {Kind: Gotify, Folders: inbox},
			"no spaces":               {Kind: Gotify, Token: "a\r\nHost: x", Folders: inbox},
			"can show":                {Kind: Ntfy, Topic: "t", Shows: "all", Folders: inbox},
			"one folder":              {Kind: Ntfy, Topic: "t"},
			"no folder Work":          {Kind: Ntfy, Topic: "t", Folders: []string{"Work"}},
			"junk":                    {Kind: Ntfy, Topic: "t", Folders: []string{"Junk"}},
			"100 folders":             {Kind: Ntfy, Topic: "t", Folders: slices.Repeat(inbox, 101)},
		} {
			if _, err := w.Add(w.Context(), w.user, d); err == nil || !strings.Contains(err.Error(), want) {
				w.Errorf("%v, want %s", err, want)
			}
		}
		for _, a := range []imapwire.ApplePush{{AccountID: accountID + `"`, Token: deviceToken}, {AccountID: accountID, Token: "../" + deviceToken[3:]}} {
			a.Subtopic = "com.apple.mobilemail"
			if _, err := w.Register(w.Context(), "ada", 2, a, imapwire.Spelling{}); mailbox.KindOf(err) != mailbox.Cannot {
				w.Errorf("%v: %v", a, err)
			}
		}
		w.hasDevices(0)
		if w.Seal(&auth.Login{Agent: &auth.Agent{Name: "root"}}, auth.Credentials{}) != 0 {
			w.Error("an administrator can register a device for another user")
		}
		w.register(deviceToken)
		if first, other, again := w.ntfy("0", ""), w.ntfy("1", ""), w.ntfy("0", "count"); again.ID != first.ID || again.ID == other.ID {
			w.Errorf("%s was added again as %s", first.ID, again.ID)
		}
		for i := range maxDevices { // the last one replaces the Apple device
			w.ntfy(fmt.Sprint(i), "")
		}
		if _, err := w.Add(w.Context(), w.user, Device{Kind: Ntfy, Topic: "t", Folders: inbox}); mailbox.KindOf(err) != mailbox.Limit {
			w.Error(err)
		}
		w.hasDevices(maxDevices)
	})
}

// TestForeignPassword: a device whose password another server verifies ends when this password is
// refused, and no other device does.
func TestForeignPassword(t *testing.T) {
	inWorld(t, func(w *world) {
		for i, password := range []string{"old", "other"} {
			seal := w.Seal(&auth.Login{Name: "ada", Method: auth.BySource}, auth.Credentials{Password: password})
			_, err := w.Register(w.Context(), "ada", seal, imapwire.ApplePush{AccountID: accountID, Token: strings.Repeat(fmt.Sprint(i+1), 64), Subtopic: "com.apple.mobilemail"}, imapwire.Spelling{})
			w.must(err)
		}
		w.Refused(w.Context(), auth.Credentials{User: "ada", Password: "a guess"})
		w.hasDevices(2)
		w.Refused(w.Context(), auth.Credentials{User: "ada", Password: "old"})
		w.hasDevices(1)
	})
}

// TestDeviceEndsWithAppPassword: the user's other app passwords keep no device alive.
func TestDeviceEndsWithAppPassword(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, name := range []string{"lost", "kept"} {
			w.change(mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: name, Hash: name}})
			d := Device{Kind: Ntfy, Topic: name, Folders: []string{"INBOX"}}
			d.EndWith(name)
			_, err := w.Add(w.Context(), w.user, d)
			w.must(err)
		}
		w.change(mailbox.UserChange{RemoveAppPassword: new("lost")})
		w.arrive("one")
		w.after(time.Minute, "kept", "New mail")
		w.after(0, "lost")
	})
}
