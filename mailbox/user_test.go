package mailbox

import "testing"

// TestLockOutlastsPasswords: only the field Locked lifts a lock, and it never changes the hash.
func TestLockOutlastsPasswords(t *testing.T) {
	for _, c := range []struct {
		before string
		change UserChange
		after  string
	}{
		{"old", UserChange{Locked: new(true)}, "!old"},
		{"!old", UserChange{Locked: new(true)}, "!old"},
		{"", UserChange{Locked: new(true)}, "!"},
		{"!old", UserChange{Locked: new(false)}, "old"},
		{"!", UserChange{Locked: new(false)}, ""},
		{"!old", UserChange{Password: new("new")}, "!new"},
		{"!old", UserChange{Password: new("")}, "!"},
		{"!old", UserChange{Disabled: new(false)}, "!old"},
		{"old", UserChange{Password: new("!new")}, "!new"},
		{"old", UserChange{Password: new("new")}, "new"},
	} {
		u := User{Password: c.before, ConsoleLogins: []ConsoleLogin{{}}}
		c.change.Apply(&u)
		if u.Password != c.after || u.Locked() != (u.ConsoleLogins == nil) {
			t.Errorf("%q, want %q after %q; %d console logins", u.Password, c.after, c.before, len(u.ConsoleLogins))
		}
	}
	if !(UserChange{Locked: new(true)}).LogsOut() || (UserChange{Locked: new(false)}).LogsOut() {
		t.Error("exactly a lock must close connections")
	}
}

func TestAppPasswordDuringReset(t *testing.T) {
	for password, want := range map[string]int{"old": 1, "new": 0, "!old": 0} {
		u := User{Password: password}
		UserChange{AddAppPassword: &AppPassword{Hash: "1"}, AddIfPassword: new("old")}.Apply(&u)
		if len(u.AppPasswords) != want {
			t.Errorf("with the password %q: %d app passwords", password, len(u.AppPasswords))
		}
	}
}
