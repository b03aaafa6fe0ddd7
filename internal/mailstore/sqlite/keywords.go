package sqlite

import (
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// keywordList reads the keywords of a mailbox in the order of their first use.
func keywordList(c *sqlite3.Conn, box int64) ([]string, error) {
	return collect(c, `SELECT name FROM keywords WHERE box = ? ORDER BY n`, firstText, box)
}

// readKeywords prepares m for a change that may add keywords to the box.
func (b *box) readKeywords(c *sqlite3.Conn, m *semantics.Mailbox) (err error) {
	m.InUse = func() ([]string, error) {
		used := make(map[string]bool)
		err := b.eachMessage(c, allUIDs, mailstore.Filter{}, func(e *bundleEntry) error {
			used[e.Flags.Keywords] = true
			return nil
		})
		return slices.Collect(maps.Keys(used)), err
	}
	m.Keywords, err = keywordList(c, b.num)
	return err
}

// keywordUsage returns how a new list of keywords changes the usage of an account.
func keywordUsage(stored, names []string) mailbox.QuotaUsage {
	return mailbox.QuotaUsage{Storage: semantics.KeywordStorage(names) - semantics.KeywordStorage(stored)}
}

// setKeywords replaces the stored keywords of a mailbox, and charges its account for the difference.
func (t *tx) setKeywords(op string, b *box, stored, names []string) error {
	if slices.Equal(stored, names) {
		return nil
	}
	if err := t.charge(op, b, keywordUsage(stored, names)); err != nil {
		return err
	}
	t.writeKeywords(b, stored, names)
	return nil
}

// setKeywordsOverQuota is setKeywords for MOVE and STORE. The usage may exceed the quota, because a
// user without room must still be able to tag mail, and to move it to the trash.
func (t *tx) setKeywordsOverQuota(b *box, stored, names []string) error {
	if slices.Equal(stored, names) {
		return nil
	}
	if err := t.addUsage(b, keywordUsage(stored, names)); err != nil {
		return err
	}
	t.writeKeywords(b, stored, names)
	return nil
}

// writeKeywords writes the names from the first one that differs. They are numbered without gaps.
func (t *tx) writeKeywords(b *box, stored, names []string) {
	same := 0
	for same < min(len(stored), len(names)) && stored[same] == names[same] {
		same++
	}
	if same < len(stored) {
		t.Exec(`DELETE FROM keywords WHERE box = ? AND n >= ?`, b.num, same)
	}
	for n := same; n < len(names); n++ {
		t.Exec(`INSERT INTO keywords (box, n, name) VALUES (?, ?, ?)`, b.num, n, names[n])
	}
}
