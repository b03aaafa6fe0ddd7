package message

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func summaryOf(text string) Summary {
	p := NewParser(Limits{})
	p.Write([]byte(strings.ReplaceAll(text, "\n", "\r\n")))
	return p.Finish().Summary()
}

func TestSummary(t *testing.T) {
	for text, want := range map[string]string{
		"": `{"subject":"","preview":""}`,
		"From: Doe, John <j@x>\nSubject: =?utf-8?q?a=1B[2J=C2=9Bb?=\n\n":               `{"from":{"name":"John","address":"j@x"},"subject":"a [2J b","preview":""}`,
		"From: =?utf-8?q?a=1Bb?= <root>\n\n":                                           `{"from":{"name":"a b","address":"root"},"subject":"","preview":""}`,
		"From: =?utf-8?q?a=0D=0Ab?= <a@x>, c@x\nTo: nobody:;\nCc: \"q\\\"\" <d@x>\n\n": `{"from":{"name":"a b","address":"a@x"},"cc":[{"name":"q\"","address":"d@x"}],"subject":"","preview":""}`,
		"Content-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: image/png; NAME=\"=?utf-8?q?=C3=A4.png?=\"\n\n1\n" +
			"--b\nContent-Type: a/b; name=no\nContent-Disposition: inline; filename=no; filename*1=z; filename*0*=utf-8''x%0Ay\n\n12\n" +
			"--b\nContent-Type: message/rfc822\nContent-Disposition: attachment\n\nContent-Type: a/b; name=inner\n\n--b--\n": `{"subject":"","preview":"","attachments":[` +
			`{"name":"ä.png","type":"image/png","size":1},{"name":"x yz","type":"a/b","size":2},{"type":"message/rfc822","size":31}]}`,
	} {
		if got, err := json.Marshal(summaryOf(text)); err != nil || string(got) != want {
			t.Errorf("%q: %v\n got %s\nwant %s", text, err, got, want)
		}
	}
}

// FuzzSummary: any mail has a Summary of bounded size that JSON can express.
func FuzzSummary(f *testing.F) {
	f.Add("Date: 1 Jan 2026 10:00 +9959\nTo: " + strings.Repeat(strings.Repeat("ä", 200)+" <a@b>,", 150) + "\n\n")
	f.Add("Date: 1 Jan 99999 10:00 +0000\nContent-Type: a/b; name*=''%ff\n\n")
	f.Fuzz(func(t *testing.T, text string) {
		s := summaryOf(text)
		if _, err := json.Marshal(s); err != nil || len(s.To) > maxListed || len(s.Attachments) > maxListed {
			t.Errorf("%v: %+v", err, s)
		}
		for _, c := range s.To {
			if len(c.Name) > maxName || !utf8.ValidString(c.Name) {
				t.Errorf("%q", c.Name)
			}
		}
	})
}
