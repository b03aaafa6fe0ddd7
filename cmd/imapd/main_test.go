package main

import (
	"io/fs"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestPermissionHint: the hint appears only for errors about the data directory.
func TestPermissionHint(t *testing.T) {
	const hint = "\nRun imapd as root, or as the server's user, who needs access to /srv/mail"
	for _, c := range []struct {
		dataDir, path string
		cause         error
		want          string
	}{
		{"/srv/mail", "/srv/mail/lock", fs.ErrPermission, hint},
		{"/srv/mail", "/srv", fs.ErrPermission, hint}, // the directory cannot be created
		{"/srv/mail", "/srv/mail/lock", fs.ErrNotExist, ""},
		{"/srv/mail", "/etc/imapd/canary", fs.ErrPermission, ""},
		{"", "/etc/imapd/config.toml", fs.ErrPermission, ""},
	} {
		a := &app{dataDir: c.dataDir}
		err := &mailbox.Error{Op: "open store", Err: &fs.PathError{Op: "open", Path: c.path, Err: c.cause}}
		if got := a.permissionHint(err); got != c.want {
			t.Errorf("%q, %v: %q, want %q", c.dataDir, err, got, c.want)
		}
	}
}
