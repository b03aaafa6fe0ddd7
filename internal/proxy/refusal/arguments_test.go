package refusal

import (
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// spellings returns ways in which a client can send a text that a server then repeats.
func spellings(text string) []string {
	var units []byte
	for _, octet := range []byte(text) {
		units = append(units, 0, octet)
	}
	inUTF7 := "&" + modifiedBase64.EncodeToString(units) + "-"
	return []string{
		text,
		strings.ToUpper(text),
		text[:1] + `\` + text[1:],
		strings.ReplaceAll(text, " ", "\" \""),
		fmt.Sprintf("%%%02x%s", text[0], text[1:]),
		inUTF7,
		strings.TrimSuffix(inUTF7, "-"),
		"imap://host/%26" + inUTF7[1:],
	}
}

// TestRepeatedPhrases: no phrase counts if the client has sent it, and each counts if it has not.
func TestRepeatedPhrases(t *testing.T) {
	unclear := Classify(Response{Command: "UID SEARCH", Type: imap.StatusResponseTypeNo, Text: "Unknown argument"})
	for _, p := range append([]phrase{{words: "backoff time: 600000 milliseconds"}}, phrases...) {
		r := Response{Command: "UID SEARCH", Type: imap.StatusResponseTypeNo, Text: "Unknown argument " + p.words}
		r.Arguments = `UID SEARCH TEXT "R&D, 100%"`
		if Classify(r) == unclear && p.reason != WrongCredentials {
			t.Errorf("the server's own %q does not count", p.words)
		}
		for _, sent := range spellings(p.words) {
			r.Arguments = Arguments(`UID SEARCH TEXT "` + sent + `"`)
			if got := Classify(r); got != unclear {
				t.Errorf("%s: got %+v", r.Arguments, got)
			}
		}
	}
}

func TestOwnWordsAndCodesStillCount(t *testing.T) {
	r := Response{Command: "SELECT", Type: imap.StatusResponseTypeNo}
	for _, name := range []string{"doesn't exist", "Temporary"} {
		r.Arguments = Arguments("SELECT " + name)
		r.Text = "Mailbox doesn't exist: " + name
		if got := Classify(r); got.Kind != mailbox.NonExistent || got.Temporary {
			t.Errorf("the missing mailbox %q: %+v", name, got)
		}
	}
	r.Code = imap.ResponseCodeUnavailable
	r.Text = "Temporary failure"
	if got := Classify(r); !got.Temporary {
		t.Errorf("a response code: %+v", got)
	}
}

func TestLineBreaks(t *testing.T) {
	for _, lineBreak := range []string{"\r+", "\n+", "a\r\n+"} {
		for _, sent := range spellings(lineBreak) {
			if !Arguments(`STATUS "` + sent + `"`).HaveLineBreak() {
				t.Errorf("%q has none", sent)
			}
		}
	}
	for _, plain := range []Arguments{`LIST "" %`, `SELECT "R&-D"`, `SELECT R&D`, `SELECT Entw&APw-rfe`, `TEXT "100% Köln"`, `SELECT a&-AA0ACg-`} {
		if plain.HaveLineBreak() {
			t.Errorf("%q has one", plain)
		}
	}
}
