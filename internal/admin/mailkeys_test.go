package admin

import "testing"

func TestEmptySearchKeys(t *testing.T) {
	for keys, empty := range map[string]bool{
		`FROM ""`:                        true,
		`subject " "`:                    true,
		`HEADER Message-ID ""`:           true,
		`SEEN (OR TO bob NOT (BODY ""))`: true,
		`FUZZY TEXT ""`:                  true,
		`CHARSET UTF-8 CC ""`:            true,
		`NOT HEADER "" yes`:              true,
		`UNKEYWORD ""`:                   true,
		`NOT KEYWORD " "`:                true,
		`OLDER 0`:                        true,
		`OLDER "0"`:                      true,
		`NOT YOUNGER 0`:                  true,
		`LARGER 0`:                       true,
		`OR SEEN LARGER 00`:              true,
		`NOT SMALLER 0`:                  true,
		`NOT (NOT LARGER 0)`:             true,
		`MODSEQ 0`:                       true,
		`OLDER 1 LARGER 1 MODSEQ 1`:      false,
		`NOT LARGER 0`:                   false,
		`SMALLER 0`:                      false,
		`UNKEYWORD $Keep`:                false,
		`SUBJECT 0`:                      false,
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
