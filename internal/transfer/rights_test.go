package transfer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
)

// describe returns grants as "bob lr, anyone l".
func describe(grants []Grant) string {
	var list []string
	for _, g := range grants {
		list = append(list, g.Who+" "+g.Rights.String())
	}
	return strings.Join(list, ", ")
}

func TestNarrowRights(t *testing.T) {
	for _, c := range []struct{ acl, want, leftOut string }{
		{"anyone lr, bob lrw", "anyone lr, bob lrw", ""},
		{"bob lr, cat l, $team , -dan lr", "bob lr, cat l", ""},
		{"anyone l, authenticated lr", "anyone l, authenticated lr", ""},
		{"anyone lr, -bob w, #master lrswipkxtea", "anyone lr", "of #master"},
		{"anyone lr, -bob lr", "", "lr of anyone (the exception for -bob cannot be kept)"},
		{"anyone lr, bob ", "", "lr of anyone (the exception for bob"},
		{"anyone lrsw, bob lr, -cat r", "anyone l, bob lr", "rsw of anyone (the exception for bob and -cat"},
		{"anyone lr, authenticated l", "anyone l, authenticated l", "r of anyone"},
		{"authenticated lr, $team l", "authenticated l", "r of authenticated"},
		{"anyone lr, -group:team r", "anyone l", "-group:team"},
		{"bob lr, -group=team r", "bob l", "-group=team"},
		{"bob lr, -anyone r", "bob l", "r of bob"},
		{"Bob lr, -bob r", "Bob l", "r of Bob"},
		{"bob lr, !$suspended ", "", "!$suspended"},
		{"bob lr, #anyone l", "bob l", "#anyone"},
		{"bob lr, cat lr, -#bob r", "bob l, cat lr", "-#bob"},
		{"@example.net lr", "", "lr of @example.net"},
	} {
		var entries []ACLEntry
		for entry := range strings.SplitSeq(c.acl, ", ") {
			identifier, letters, _ := strings.Cut(entry, " ")
			rights, err := mailbox.ParseRights(letters)
			if err != nil {
				t.Fatal(err)
			}
			entries = append(entries, NewACLEntry(identifier, rights))
		}
		grants, leftOut := NarrowRights(entries)
		text := strings.Join(leftOut, ", ")
		if describe(grants) != c.want || !strings.Contains(text, c.leftOut) || c.leftOut == "" && text != "" {
			t.Errorf("%s: got %q without %q, want %q without %q", c.acl, describe(grants), text, c.want, c.leftOut)
		}
	}
}

func TestNarrowRightsLimit(t *testing.T) {
	entries := make([]ACLEntry, maxACLEntries+1)
	entries[0] = NewACLEntry("bob", mailbox.RightRead)
	if grants, _ := NarrowRights(entries[:maxACLEntries]); len(grants) != 1 {
		t.Errorf("at the limit: %v", grants)
	}
	if grants, leftOut := NarrowRights(entries); grants != nil || len(leftOut) != 1 {
		t.Errorf("beyond the limit: %v without %q", grants, leftOut)
	}
}

// A dovecotID is an identifier of the model of Dovecot. Its rank is Dovecot's order of precedence.
type dovecotID struct {
	rank           int
	inFile, inIMAP string
	members        string // the initials of the users whom it matches
}

var dovecotUsers = []string{"bob", "cat", "dan", "eve"}

var dovecotIDs = []dovecotID{
	{0, "anyone", "anyone", "bcde"},
	{1, "authenticated", "authenticated", "bcde"},
	{2, "group=sales", "$sales", "bc"},
	{2, "group=team", "$team", "cd"},
	{3, "user=bob", "bob", "b"},
	{3, "user=cat", "cat", "c"},
	{4, "group-override=guests", "!$guests", "b"},
	{4, "group-override=leavers", "!$leavers", "bd"},
}

// A dovecotRule has the merged lines of one identifier. A nil field is absent, which differs from empty.
type dovecotRule struct {
	id                 dovecotID
	global             bool
	positive, negative *mailbox.Rights
}

type dovecotLine struct {
	id               int // in dovecotIDs
	global, negative bool
	rights           mailbox.Rights
}

// rulesOf sorts lines and merges those of one identifier, as Dovecot does.
func rulesOf(lines []dovecotLine) (rules []dovecotRule) {
	for _, global := range []bool{false, true} {
		for i, id := range dovecotIDs {
			var positive, negative mailbox.Rights
			rule := dovecotRule{id: id, global: global}
			count := 0
			for _, l := range lines {
				if l.id != i || l.global != global {
					continue
				}
				count++
				if l.negative {
					negative |= l.rights
					rule.negative = &negative
				} else {
					positive |= l.rights
					rule.positive = &positive
				}
			}
			if count > 1 {
				rule.positive, rule.negative = &positive, &negative
			}
			if count > 0 {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// rightsInDovecot returns the rights of a user who is not the owner. A matching rule replaces the positive and the
// negative rights of lower ranks separately, and adds to those of its own rank. Global rules come last.
func rightsInDovecot(rules []dovecotRule, user string) mailbox.Rights {
	var positive, negative mailbox.Rights
	previous := dovecotRule{id: dovecotID{rank: -1}}
	for _, rule := range rules {
		if !strings.Contains(rule.id.members, user[:1]) {
			continue
		}
		replaces := rule.id.rank != previous.id.rank || rule.global != previous.global
		if replaces && rule.positive != nil {
			positive = 0
		}
		if replaces && rule.negative != nil || rule.global && !previous.global {
			negative = 0
		}
		positive |= *cmp.Or(rule.positive, new(mailbox.Rights))
		negative |= *cmp.Or(rule.negative, new(mailbox.Rights))
		previous = rule
	}
	return positive &^ negative
}

func importByIMAP(rules []dovecotRule) ([]Grant, []string) {
	var entries []ACLEntry
	for _, rule := range rules {
		identifier := rule.id.inIMAP
		if rule.global {
			identifier = "#" + identifier
		}
		if rule.positive != nil {
			entries = append(entries, NewACLEntry(identifier, *rule.positive))
		}
		if rule.negative != nil {
			entries = append(entries, NewACLEntry("-"+identifier, *rule.negative))
		}
	}
	return NarrowRights(entries)
}

func importFile(t *rapid.T, lines []dovecotLine) ([]Grant, []string) {
	var file strings.Builder
	for _, l := range lines {
		if l.negative {
			file.WriteString("-")
		}
		fmt.Fprintf(&file, "%s %s\n", dovecotIDs[l.id].inFile, l.rights)
	}
	grants, leftOut, err := readACL(strings.NewReader(file.String()))
	if err != nil {
		t.Fatal(err)
	}
	return grants, leftOut
}

// TestImportWidensNoRight: after either import, no user has a right that Dovecot did not give, and no user
// lacks one unless the import says so.
func TestImportWidensNoRight(t *testing.T) {
	anyLine := rapid.Custom(func(t *rapid.T) dovecotLine {
		return dovecotLine{
			id:       rapid.IntRange(0, len(dovecotIDs)-1).Draw(t, "id"),
			global:   rapid.IntRange(0, 5).Draw(t, "global") == 5,
			negative: rapid.IntRange(0, 2).Draw(t, "negative") == 2,
			rights:   mailbox.Rights(rapid.IntRange(0, 7).Draw(t, "rights")),
		}
	})
	compare := func(t *rapid.T, rules []dovecotRule, grants []Grant, leftOut []string) {
		for _, user := range dovecotUsers {
			var after mailbox.Rights
			for _, g := range grants {
				if g.Who == user || g.Who == mailbox.Anyone || g.Who == authenticated {
					after |= g.Rights
				}
			}
			before := rightsInDovecot(rules, user)
			if !before.Has(after) || after != before && len(leftOut) == 0 {
				t.Fatalf("%s had %q, and gets %q from %q; left out: %q", user, before, after, describe(grants), leftOut)
			}
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		for _, lines := range rapid.SliceOfN(rapid.SliceOfN(anyLine, 1, 5), 50, 50).Draw(t, "folders") {
			rules := rulesOf(lines)
			grants, leftOut := importByIMAP(rules)
			compare(t, rules, grants, leftOut)

			lines = slices.DeleteFunc(slices.Clone(lines), func(l dovecotLine) bool { return l.global }) // files have none
			grants, leftOut = importFile(t, lines)
			compare(t, rulesOf(lines), grants, leftOut)
		}
	})
}
