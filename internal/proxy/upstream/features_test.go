package upstream

import (
	"os"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
)

func capSet(caps ...imap.Cap) imap.CapSet {
	set := imap.CapSet{}
	for _, c := range caps {
		set[c] = struct{}{}
	}
	return set
}

func TestFeatures(t *testing.T) {
	const every = mailstore.Sharing<<1 - 1 // all abilities except AccountEvents
	for name, c := range map[string]struct {
		caps  imap.CapSet
		lacks mailstore.Ability
		want  map[string]How
	}{
		"nothing": {capSet("IMAP4rev1"), every,
			map[string]How{"IDLE": Emulated, "MOVE": Absent, "UIDPLUS": Absent, "CONDSTORE, QRESYNC": Absent, "IMAP4rev2": Absent}},
		"some": {capSet("IMAP4rev1", "UIDPLUS", "IDLE", "CONDSTORE", "STATUS=SIZE"),
			every &^ (mailstore.UIDPlus | mailstore.Moving),
			map[string]How{"IDLE": Native, "MOVE": Emulated, "UIDPLUS": Native, "CONDSTORE, QRESYNC": Absent, "STATUS=SIZE": Native, "NOTIFY": Emulated}},
		"all": {capSet("IMAP4rev1", "IMAP4rev2", "UIDPLUS", "IDLE", "QRESYNC", "STATUS=SIZE", "MOVE", "BINARY", "OBJECTID", "SAVEDATE", "CREATE-SPECIAL-USE", "QUOTA",
			"WITHIN", "PREVIEW", "MULTIAPPEND", "REPLACE", "ACL"), passedOn,
			map[string]How{"IDLE": Native, "MOVE": Native, "QUOTA": Native, "ACL": Native, "METADATA": Absent, "IMAP4rev2": Native}},
	} {
		if got := missingAbilities(c.caps.Has); got != c.lacks {
			t.Errorf("%s: lacks %b, want %b", name, got, c.lacks)
		}
		got := map[string]How{}
		for _, f := range Features(c.caps, false) {
			got[f.Name] = f.How
			if f.How != Native && f.Note == "" {
				t.Errorf("%s: %s has no note", name, f.Name)
			}
		}
		for feature, how := range c.want {
			if got[feature] != how {
				t.Errorf("%s: %s is %q, want %q", name, feature, got[feature], how)
			}
		}
	}
}

// TestUTF8FollowsServer: the account, and the list of features, have UTF8=ACCEPT under the same conditions.
func TestUTF8FollowsServer(t *testing.T) {
	for _, test := range []struct {
		announced imap.Cap
		emulate   bool
		want      How
	}{
		{imap.CapEnable, false, Absent},
		{imap.CapIMAP4rev2, false, Absent},
		{imap.CapEnable, true, Emulated},
		{imap.CapUTF8Accept, false, Native},
		{imap.CapUTF8Accept, true, Native},
		{imap.CapUTF8Only, false, Native}, // RFC 6855 §6
	} {
		sess := session{caps: capSet(test.announced), server: &server{o: ServerOptions{EmulateUTF8: test.emulate}}}
		if got := sess.offersUTF8(); got != (test.want != Absent) {
			t.Errorf("%+v: the extension is offered: %v", test, got)
		}
		for _, f := range Features(sess.caps, test.emulate) {
			if f.Name == string(imap.CapUTF8Accept) && f.How != test.want {
				t.Errorf("%+v: the feature is %s", test, f.How)
			}
		}
	}
}

// TestUnstableMailboxIDs shows that OBJECTID is not offered if the server's mailbox IDs do not
// outlive a RENAME (RFC 8474 §4).
func TestUnstableMailboxIDs(t *testing.T) {
	for _, namesOnly := range []bool{false, true} {
		acc := session{caps: capSet("OBJECTID"), namesOnly: namesOnly}
		if lacks := acc.lacks()&mailstore.ObjectIDs != 0; lacks != namesOnly {
			t.Errorf("mailboxes are identified only by name: %v, but OBJECTID is lacking: %v", namesOnly, lacks)
		}
	}
}

// TestFeaturesDoc checks that docs/reference/proxy-features.md has the table of featureRows.
func TestFeaturesDoc(t *testing.T) {
	const file = "../../../docs/reference/proxy-features.md"
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	table := "| Feature | Native if the backend has | Otherwise |\n|---|---|---|\n"
	for _, r := range featureRows {
		otherwise := "absent: " + r.without
		if r.emulation != "" {
			otherwise = "emulated: " + r.emulation
			if r.emulated != nil {
				otherwise += ", where it has " + join(r.emulated) + "; else absent: " + r.without
			}
		}
		table += "| " + r.name + " | " + join(r.native) + " | " + otherwise + " |\n"
	}
	if !strings.Contains(string(b), table) {
		t.Errorf("%s should have this table:\n%s", file, table)
	}
}

func join(caps []imap.Cap) string {
	var list []string
	for _, c := range caps {
		list = append(list, string(c))
	}
	return strings.Join(list, ", ")
}
