package admin

import "testing"

func TestEmptySearchTexts(t *testing.T) {
	for keys, empty := range map[string]bool{
		`FROM ""`:                        true,
		`subject " "`:                    true,
		`HEADER Message-ID ""`:           true,
		`SEEN (OR TO bob NOT (BODY ""))`: true,
		`FUZZY TEXT ""`:                  true,
		`CHARSET UTF-8 CC ""`:            true,
		`ALL`:                            false,
		`HEADER X-Spam yes`:              false,
		`SUBJECT "say \"\" twice"`:       false,
	} {
		for _, w := range []MailWork{{Do: MailExpunge}, {Do: MailPurge}, {Do: MailMove, To: "Junk"}, {Do: MailSearch}, {Do: MailFetch}} {
			w.Keys = keys
			reads := w.Do == MailSearch || w.Do == MailFetch
			if err := w.check(); (err != nil) != (empty && !reads) {
				t.Errorf("%s %s: %v", w.Do, keys, err)
			}
		}
	}
}
