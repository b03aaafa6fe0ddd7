package imapimport

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// TestDeletedOf: messages count as deleted only if the server does not hide them.
func TestDeletedOf(t *testing.T) {
	r := &record{}
	for uid := range imap.UID(4000) {
		r.messages = append(r.messages, pair{there: uid + 1})
	}
	set := func(ranges ...imap.UID) (s imap.UIDSet) {
		for i := 0; i < len(ranges); i += 2 {
			s.AddRange(ranges[i], ranges[i+1])
		}
		return s
	}
	for name, c := range map[string]struct {
		visible           imap.UIDSet
		before            uint32
		deleted, doubtful imap.UIDSet
	}{
		"nothing is missing":                      {visible: set(1, 5000), before: 4000},
		"empty folder":                            {before: 4000, deleted: set(1, 4000)},
		"fewer messages than any limit":           {visible: set(3600, 4100), before: 4000, deleted: set(1, 3599)},
		"new messages hide old ones":              {visible: set(3101, 4100), before: 1000, doubtful: set(1, 3100)},
		"the user has chosen a lower limit":       {visible: set(2001, 4000), before: 4000, doubtful: set(1, 2000)},
		"deleted after the server has hidden old": {visible: set(3001, 3100, 3111, 4000), before: 1000, doubtful: set(1, 3000, 3101, 3110)},
		"a large folder without a limit":          {visible: set(1, 2000, 2101, 4200), before: 4000, deleted: set(2001, 2100)},
		"old messages deleted, fewer than before": {visible: set(501, 4000), before: 4000, deleted: set(1, 500)},
		"old messages missing, more than before":  {visible: set(501, 2000, 2101, 5000), before: 4000, deleted: set(2001, 2100), doubtful: set(1, 500)},
		"old messages missing, last run unknown":  {visible: set(501, 4000), doubtful: set(1, 500)},
	} {
		deleted, doubtful := deletedOf(r, c.visible, c.before)
		if deleted.String() != c.deleted.String() || doubtful.String() != c.doubtful.String() {
			t.Errorf("%s: deleted %v, doubtful %v (%d visible)", name, deleted, doubtful, uidset.Count(c.visible))
		}
	}
}
