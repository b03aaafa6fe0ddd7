package imapimport

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// FuzzStateLine checks that the State reports a damaged line as an error. Any other line must stay
// the same when it is read and written again.
func FuzzStateLine(f *testing.F) {
	f.Add(`{"folder":"INBOX","validity":7,"box":"x","There":[[1,3]],"Here":[[5,5],[9,10]],"Flags":[{"n":3,"f":{"System":1,"Keywords":""}}],"Prints":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}`)
	f.Add(`{"There":[[1,4294967295]],"Here":[[4294967295,0]],"Flags":[{"n":-1}],"Prints":"AAAAAAAAAAA="}`)
	f.Fuzz(func(t *testing.T, text string) {
		var l stateLine
		if json.Unmarshal([]byte(text), &l) != nil {
			return
		}
		pairs, err := l.pairs()
		if err != nil || len(pairs) == 0 {
			return
		}
		again := lineOf(pairs)
		if got, err := again.pairs(); err != nil || !reflect.DeepEqual(got, pairs) {
			t.Errorf("%v: %v, want %v", err, got, pairs)
		}
	})
}

// FuzzLabels checks that the function labels accepts any X-GM-LABELS response, and that the labels
// together are not longer than the response.
func FuzzLabels(f *testing.F) {
	f.Add(`("\\Inbox" Work "a \"b\"" {3}` + "\r\nabc)")
	f.Add(`({99999999999}` + "\r\n\"")
	f.Fuzz(func(t *testing.T, text string) {
		if n := len(labels([]byte(text))); n > len(text) {
			t.Errorf("%d labels of %d bytes", n, len(text))
		}
	})
}

func TestLabels(t *testing.T) {
	got := labels([]byte(`("\\Inbox" Work "a \"b\"" {3}` + "\r\na b \"\")"))
	if want := []string{`\Inbox`, "Work", `a "b"`, "a b", ""}; !reflect.DeepEqual(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestFingerprint(t *testing.T) {
	of := func(s string) fingerprint {
		f, err := fingerprintOf(strings.NewReader(s))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	const header = "Received: from a\r\n\tby b\r\nMessage-ID: <1>\r\nSubject: x\r\n"
	delivered := of(header + "\r\nbody")
	for text, same := range map[string]bool{
		header + "\r\nbody, which the server has written anew":   true,
		"X-New: 1\r\n" + header + "\r\nbody":                     true,
		"X-Long: " + strings.Repeat("y", 9000) + "\r\n" + header: true,
		strings.Replace(header, "by b", "by c", 1) + "\r\nbody":  false, // another copy, from a mailing list
		strings.Replace(header, "<1>", "<2>", 1) + "\r\nbody":    false,
		"Subject: x\r\n\r\nReceived: a\r\nMessage-ID: <1>\r\n":   false,
		"": false,
	} {
		if (of(text) == delivered) != same {
			t.Errorf("%.60q: same fingerprint: %v", text, !same)
		}
	}
	if of("Message-ID: <1>\r\n\r\ndraft") == of("Message-ID: <1>\r\n\r\ndraft 2") {
		t.Error("two versions of a draft have the same fingerprint")
	}
}

// TestMerge: a flag that has changed on the remote server gets its remote value here. All other
// flags keep their local value.
func TestMerge(t *testing.T) {
	flags := func(bits int) mailbox.Flags {
		f := mailbox.Flags{System: mailbox.SystemFlags(bits & 1)}
		if bits&2 != 0 {
			f.Keywords = "work"
		}
		return f
	}
	for all := range 64 {
		base, there, here := flags(all&3), flags(all>>2&3), flags(all>>4)
		d := deltaOf(base, there)
		got := here.Without(d.remove).Union(d.add)
		for _, flag := range []imap.Flag{imap.FlagSeen, "work"} {
			want := here.Has(flag)
			if there.Has(flag) != base.Has(flag) {
				want = there.Has(flag)
			}
			if got.Has(flag) != want {
				t.Errorf("%s: last %v, remote %v, local %v: merged %v", flag, base, there, here, got)
			}
		}
	}
}
