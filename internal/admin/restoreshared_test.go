package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestRefuseNewReaders(t *testing.T) {
	const reads, administers, posts = mailbox.RightRead, mailbox.RightAdminister, mailbox.RightPost
	team, anyone := mailbox.Grantee{Group: "$team"}, mailbox.Grantee{Group: mailbox.Anyone}
	for name, c := range map[string]struct {
		earlier, now []mailbox.Grant
		isRefused    bool
	}{
		"private":           {},
		"no longer shared":  {earlier: []mailbox.Grant{{To: team, Rights: reads}}},
		"only posting":      {now: []mailbox.Grant{{To: anyone, Rights: posts}}},
		"same readers":      {earlier: []mailbox.Grant{{To: team, Rights: reads}}, now: []mailbox.Grant{{To: team, Rights: mailbox.AllRights}}},
		"reader":            {now: []mailbox.Grant{{To: team, Rights: reads}}, isRefused: true},
		"administrator":     {now: []mailbox.Grant{{To: team, Rights: administers}}, isRefused: true},
		"other readers":     {earlier: []mailbox.Grant{{To: team, Rights: reads}}, now: []mailbox.Grant{{To: anyone, Rights: reads}}, isRefused: true},
		"poster that reads": {earlier: []mailbox.Grant{{To: team, Rights: posts}}, now: []mailbox.Grant{{To: team, Rights: reads}}, isRefused: true},
	} {
		store := openMemory()
		defer store.Close()
		to := destination{name: "Pay", id: mailbox.ID{1}}
		for _, g := range c.now {
			if err := store.ChangeRights(t.Context(), mailbox.RightsChange{Mailbox: to.id, To: g.To, Add: g.Rights}); err != nil {
				t.Fatal(err)
			}
		}
		err := refuseNewReaders(t.Context(), store, &to, c.earlier)
		if errors.Is(err, errNameShared) != c.isRefused || err != nil && !strings.Contains(err.Error(), "--to") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
