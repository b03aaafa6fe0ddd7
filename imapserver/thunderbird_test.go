package imapserver_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

const thunderbirdID = `ID ("name" "Thunderbird" "version" "153.0")`

// TestThunderbirdInPlannedEndOfRelay has scripts as TestPlannedEndOfRelay does. TestThunderbirdInReload in
// internal/proxy/proxysim has tracking mode.
func TestThunderbirdInPlannedEndOfRelay(t *testing.T) {
	const (
		thunderbird = "C i " + thunderbirdID + "|S i OK done|"
		android     = `C i ID ("name" "Thunderbird for Android" "version" "10.0")|S i OK done|`
		selects     = "C s SELECT x|S s OK done|"
		idle        = "C a IDLE|S + idling|"
		upload      = "C a APPEND x {3+}|C m|C |"
		late        = thunderbird + "C w STORE 1 x|END|26s|S w OK done|"
		download    = "C f UID FETCH 1:3 (UID BODY.PEEK[])|"
		begins      = "S * 1 FETCH (BODY[] {6}|S m|"
		ends        = "S m|S )|"
		downloaded  = download + "S f OK done|"
	)
	longList := "C a UID FETCH 1:* FLAGS|S * 1 FETCH (FLAGS (" + strings.Repeat("tag ", 5000) + "))|"
	for script, want := range map[string]struct{ backend, client string }{
		// The session ends when any client's would.
		thunderbird + idle + "END":          {"i a", "i + OK"},
		android + idle + "END":              {"i a", "i + BYE"},
		thunderbird + selects + "END|900ms": {"i s", "i s"},
		thunderbird + selects + "END|1s":    {"i s", "i s OK"},
		android + selects + "END|1s":        {"i s", "i s BYE"},

		// A late command runs, unless it adds mail.
		late + selects + "1s":                         {"i w s", "i w s OK"},
		late + "C a UID FETCH 1 FLAGS|S a OK done|1s": {"i w a", "i w a OK"},
		late + "C a STORE 2 x|3s|S a OK done|1s":      {"i w a", "i w a OK"},
		late + idle + "1s":                            {"i w a", "i w + OK"},
		late + "C a MOVE 2 x|1s":                      {"i w", "i w OK"},
		late + "C a COPY 2 x|1s":                      {"i w", "i w OK"},
		late + upload + "1s":                          {"i w", "i w OK"},

		// These commands may be repeated.
		thunderbird + "C a UID SEARCH TEXT x|END|7s":                         {"i a", "i"},
		thunderbird + "C a UID STORE 1 x|END|32s":                            {"i a", "i"},
		thunderbird + "C a UID MOVE 1 x|S a OK done|C b STORE 1 x|END|32s":   {"i a b", "i a"},
		thunderbird + "C a APPEND x {6+}|C m|END|5s|C m|C ":                  {"i a m", "i OK"},
		thunderbird + upload + "END|26s|S a OK done|C b NOOP|S b OK done|2s": {"i a m b", "i a b OK"},

		// A repeat of these could duplicate or lose mail.
		thunderbird + upload + "S a OK done|C b NOOP|END|32s":              {"i a m b", "i a BYE"},
		thunderbird + "C a UID COPY 1 x|END|32s":                           {"i a", "i BYE"},
		thunderbird + "C a UID MOVE 1 x|C b NOOP|END|32s":                  {"i a b", "i BYE"},
		thunderbird + upload + "END|32s":                                   {"i a m", "i BYE"},
		thunderbird + "C a UID COPY 1 x|S a OK done|C b STORE 1 x|END|32s": {"i a b", "i a BYE"},
		thunderbird + downloaded + "C b STORE 1 x|END|32s":                 {"i f b", "i f BYE"},
		thunderbird + "C a SELECT x|END|7s":                                {"i a", "i BYE"},
		thunderbird + "C a UID FETCH 1 (FLAGS)|END|7s":                     {"i a", "i BYE"},

		// After a download, the node awaits the next command for one grace period.
		thunderbird + downloaded + "10s|END|19s":           {"i f", "i f"},
		thunderbird + downloaded + "10s|END|20s":           {"i f", "i f OK"},
		thunderbird + download + "END|4s|S f OK done|26s":  {"i f", "i f OK"},
		thunderbird + downloaded + "END|2s|" + idle + "1s": {"i f a", "i f + OK"},
		android + downloaded + "END|1s":                    {"i f", "i f BYE"},
		thunderbird + downloaded + "END|26s|C a NOOP|200ms|S a OK done|C b STORE 1 x|S b OK done|200ms|C c EXPUNGE|S c OK done|1s": {"i f a b c", "i f a b c OK"},

		// A download whose time is up gets NO before its next message.
		thunderbird + download + "END|4900ms":                                    {"i f", "i"},
		thunderbird + download + "END|5s":                                        {"i f", "i f:NO OK"},
		thunderbird + download + begins + ends + "END|5s":                        {"i f", "i 1 m m ) f:NO OK"},
		thunderbird + download + begins + "END|29s|S m|S )\r\n* 2 FETCH (UID 2)": {"i f", "i 1 m m ) f:NO OK"},
		thunderbird + download + begins + "END|31s":                              {"i f", "i 1 m"},
		late + download: {"i w f?", "i w f:NO OK"},
		thunderbird + download + "C b NOOP|END|5s":               {"i f b", "i f:NO OK"},
		thunderbird + downloaded + "END|6s|C g FETCH 2 BODY[]|0": {"i f g", "i f g:NO OK"},

		// Writes give it no more time.
		thunderbird + "C w STORE 1 x|END|6s|S w OK done|" + download: {"i w f?", "i w f:NO OK"},

		// A long list may precede a download.
		thunderbird + longList + "S a OK done|END|3s|" + downloaded + idle + "1s": {"i a f a", "i 1 a f + OK"},
		thunderbird + longList + "END|5s":                                         {"i a", "i 1 BYE"},
		thunderbird + "C a UID FETCH 1:* FLAGS|S a OK done|END|1s":                {"i a", "i a OK"},
		late + longList + "1s":                                                    {"i w a", "i w 1 BYE"},

		// After its last message, it succeeds.
		thunderbird + download + begins + "END|20s|S m|S )\r\nf OK done|5s|C b STORE 1 x|S b OK done|1s": {"i f b", "i 1 m m ) f b OK"},
	} {
		backend, client := playPlannedEnd(t, strings.TrimSuffix(script, "|"))
		// A download whose time is up at its beginning may end before the backend has read it.
		if without, isOptional := strings.CutSuffix(want.backend, " f?"); isOptional {
			want.backend = without
			backend = strings.TrimSuffix(backend, " f")
		}
		if backend != want.backend || client != want.client {
			t.Errorf("%.300s: the backend got %q, and the client %q; want %q", script, backend, client, want)
		}
	}
}

// TestThunderbirdReadsLongList: in a folder without a connection, a move begins with the flags of all messages.
func TestThunderbirdReadsLongList(t *testing.T) {
	for set, stays := range map[string]bool{"1:*": true, "1:10": false} {
		synctest.Test(t, func(t *testing.T) {
			store := &fakeUpstream{mail: slices.Repeat([]string{"Subject: x\r\n\r\n"}, 700)}
			conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
			conn.Send("l LOGIN alice secret\r\ni " + thunderbirdID + "\r\ns SELECT INBOX\r\nf UID FETCH " + set + " FLAGS\r\n")
			synctest.Wait()
			alice, err := store.User(t.Context(), "alice")
			if err != nil {
				t.Fatal(err)
			}
			store.server.LogOut(alice.Account)
			time.Sleep(3 * ending.IdleAfter)
			conn.Send("g UID FETCH 1 BODY.PEEK[]\r\n")
			synctest.Wait()
			if got := strings.Contains(conn.Received(), "g OK"); got != stays {
				t.Errorf("%s: the download has run: %t, want %t", set, got, stays)
			}
			conn.HangUp()
		})
	}
}

// TestThunderbirdDownloadsFromStore: the client stops reading inside a message until the download's time is up.
func TestThunderbirdDownloadsFromStore(t *testing.T) {
	large := "Subject: x\r\n\r\n" + strings.Repeat("text\r\n", 20_000)
	for set, want := range map[string]string{"1:3": "f NO", "3": "f OK"} {
		synctest.Test(t, func(t *testing.T) {
			store := &fakeUpstream{mail: []string{large, large, large}}
			conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
			conn.Send("l LOGIN alice secret\r\ni " + thunderbirdID + "\r\ns SELECT INBOX\r\n")
			synctest.Wait()
			conn.Received()
			conn.SetStuck(true)
			conn.Send("f UID FETCH " + set + " BODY.PEEK[]\r\n")
			synctest.Wait()
			alice, err := store.User(t.Context(), "alice")
			if err != nil {
				t.Fatal(err)
			}
			store.server.LogOut(alice.Account)
			time.Sleep(2 * ending.MinTime)
			conn.SetStuck(false)
			time.Sleep(time.Minute)

			messages, rest, _ := strings.Cut(conn.Received(), large+")\r\n")
			lines := strings.Split(strings.TrimSpace(rest), "\r\n")
			if strings.Count(messages, "FETCH") != 1 || len(lines) != 2 || !strings.HasPrefix(lines[0], want) || !strings.HasPrefix(lines[1], "* OK") {
				t.Errorf("%s: got %.200q after the first message, want %s and the goodbye", set, rest, want)
			}
		})
	}
}
