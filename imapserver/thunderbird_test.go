package imapserver_test

import (
	"strings"
	"testing"
)

// TestThunderbirdInPlannedEndOfRelay has scripts as TestPlannedEndOfRelay does.
func TestThunderbirdInPlannedEndOfRelay(t *testing.T) {
	const (
		thunderbird = `C i ID ("name" "Thunderbird" "version" "153.0")|S i OK done|`
		android     = `C i ID ("name" "Thunderbird for Android" "version" "10.0")|S i OK done|`
		selects     = "C s SELECT x|S s OK done|"
		idle        = "C a IDLE|S + idling|"
		lateFetch   = selects + "C a UID FETCH 1 FLAGS|END|4s|S a OK done|3s|"
		upload      = "C a APPEND x {3+}|C m|C |"
	)
	for script, want := range map[string]struct{ backend, client string }{
		thunderbird + idle + "END": {"i a", "i + OK"},
		android + idle + "END":     {"i a", "i + BYE"},
		thunderbird + "END|1s":     {"i", "i"},

		// It has time to begin IDLE, and to complete an action.
		thunderbird + selects + "END|2s|" + idle + "100ms":                             {"i s a", "i s + OK"},
		thunderbird + selects + "END|4s|C a IDLE":                                      {"i s", "i s"},
		android + selects + "END|1s":                                                   {"i s", "i s BYE"},
		thunderbird + selects + upload + "END|25s|S a OK done|3s|C b NOOP|S b OK done": {"i s a m b", "i s a b"},
		thunderbird + lateFetch + idle + "100ms":                                       {"i s a a", "i s a + OK"},

		// A user who writes now and then does not hold up the end. The last STORE runs.
		thunderbird + selects + "END|" + strings.Repeat("1600ms|C a STORE 1 x|100ms|S a OK done|", 6) + "1s": {"i s a a a", "i s a a a"},

		// A repeated download can lose mail.
		thunderbird + selects + "C a STORE 1 x|END|26s|S a OK done|600ms|C b FETCH 1 BODY[]|1s": {"i s a", "i s a BYE"},
		thunderbird + selects + "C f UID FETCH 1 BODY[]|S f OK done|END|5s":                     {"i s f", "i s f BYE"},
		thunderbird + selects + "C f UID FETCH 1 BODY[]|S f OK done|" + idle + "END":            {"i s f a", "i s f + OK"},
		thunderbird + lateFetch + "C b UID FETCH 1 BODY[]|1s":                                   {"i s a", "i s a BYE"},
		thunderbird + lateFetch + "C b UID STORE 1 x|S b OK done|C c UID STORE 2 x|2s":          {"i s a b", "i s a b"},
		thunderbird + lateFetch + "2s|C b UID STORE 1 x":                                        {"i s a", "i s a"},
		thunderbird + "C a UID FETCH 1 (UID BODY.PEEK[])|END|7s":                                {"i a", "i BYE"},
		thunderbird + "C a STORE 1 x|END|26s|C b UID FETCH 1 BODY[]|S a OK done|1s":             {"i a", "i a BYE"},

		// These commands may be repeated.
		thunderbird + "C a UID FETCH 1 (FLAGS)|END|7s":                       {"i a", "i"},
		thunderbird + "C a UID STORE 1 x|END|32s":                            {"i a", "i"},
		thunderbird + "C a UID MOVE 1 x|END|26s|S a OK done|C b MOVE 2 x|1s": {"i a", "i a"},
		thunderbird + "C a UID MOVE 1 x|S a OK done|C b STORE 1 x|END|32s":   {"i a b", "i a"},
		thunderbird + "C a APPEND x {6+}|C m|END|5s|C m|C ":                  {"i a m", "i"},
		thunderbird + upload + "END|26s|S a OK done|C b NOOP|S b OK done|2s": {"i a m b", "i a b"},

		// These would add their mail twice.
		thunderbird + upload + "S a OK done|C b NOOP|END|32s":              {"i a m b", "i a BYE"},
		thunderbird + "C a UID COPY 1 x|END|32s":                           {"i a", "i BYE"},
		thunderbird + "C a UID MOVE 1 x|C b NOOP|END|32s":                  {"i a b", "i BYE"},
		thunderbird + upload + "END|32s":                                   {"i a m", "i BYE"},
		thunderbird + "C a UID COPY 1 x|S a OK done|C b STORE 1 x|END|32s": {"i a b", "i a BYE"},
	} {
		backend, client := playPlannedEnd(t, script)
		if backend != want.backend || client != want.client {
			t.Errorf("%s: the backend got %q, and the client %q; want %q", script, backend, client, want)
		}
	}
}
