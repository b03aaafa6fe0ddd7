package message

import (
	"bytes"
	"testing"
	"time"
)

func sortDataOf(t testing.TB, mail string) SortData {
	t.Helper()
	p := NewParser(Limits{})
	_, _ = p.Write([]byte(mail))
	var d SortData
	if err := DecodeSortData(p.Finish().AppendBinary(nil), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

func TestSortData(t *testing.T) {
	d := sortDataOf(t, "Date: Sun, 31 Dec 2000 16:01:33 -0800\r\nSubject: Re: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\n"+
		"From: \"Lee, Ann\" <ann@example.org>, bob@example.org\r\nTo: friends: carol@example.net;\r\n"+
		"Message-ID: <3@x>\r\nIn-Reply-To: <2@x> <9@x>\r\nReferences: <1@x>\r\n <2@x>\r\n\r\nHello\r\n")
	if want := time.Date(2001, 1, 1, 0, 1, 33, 0, time.UTC); !d.Date.Equal(want) {
		t.Errorf("date %v, want %v", d.Date, want)
	}
	if string(d.Subject) != "Re: Grüße" || string(d.MessageID) != "3@x" || string(d.InReplyTo) != "2@x" ||
		string(bytes.Join(d.References, []byte(" "))) != "1@x 2@x" {
		t.Errorf("got %q", d)
	}
	for member, want := range map[int]Address{
		EnvelopeFrom: {Name: []byte("Lee, Ann"), Mailbox: []byte("ann"), Host: []byte("example.org")},
		EnvelopeTo:   {Mailbox: []byte("friends")},
	} {
		if a, ok := d.Address(member); !ok || string(a.Name) != string(want.Name) || string(a.Mailbox) != string(want.Mailbox) || string(a.Host) != string(want.Host) {
			t.Errorf("member %d: got %q, want %q", member, a, want)
		}
	}
	if a, ok := d.Address(EnvelopeCc); ok {
		t.Errorf("Cc: got %q, want none", a)
	}
	for _, mail := range []string{"", "\r\nHello", "Subject:\r\nFrom:\r\nReferences: x y\r\n\r\n"} {
		d := sortDataOf(t, mail)
		if _, ok := d.Address(EnvelopeFrom); ok || !d.Date.IsZero() || len(d.References) > 0 || len(d.Subject) > 0 {
			t.Errorf("%q: got %q", mail, d)
		}
	}
}

// TestSentDate shows the fall-backs of RFC 5256 §2.2.
func TestSentDate(t *testing.T) {
	for date, want := range map[string]string{
		"31 Dec 2000 16:01:33 -0800":   "2001-01-01T00:01:33Z",
		"31 Dec 2000 16:01:33 nowhere": "2000-12-31T16:01:33Z",
		"31 Dec 2000 16:01:33 -9999":   "2000-12-31T16:01:33Z",
		"31 Dec 2000 25:99 -9999":      "2000-12-31T00:00:00Z",
		"31 Dec 2000":                  "2000-12-31T00:00:00Z",
		"yesterday 16:01":              "0001-01-01T00:00:00Z",
		"":                             "0001-01-01T00:00:00Z",
	} {
		d := sortDataOf(t, "Date: "+date+"\r\n\r\n")
		if got := d.Date.UTC().Format(time.RFC3339); got != want {
			t.Errorf("%q: got %s, want %s", date, got, want)
		}
	}
}

func TestNormalMessageID(t *testing.T) {
	for id, want := range map[string]string{
		`01KF8JCEOCBS0045PS@xxx.yyy.com`:   "01KF8JCEOCBS0045PS@xxx.yyy.com",
		`"01KF8JCEOCBS0045PS"@xxx.yyy.com`: "01KF8JCEOCBS0045PS@xxx.yyy.com",
		`"a\"b\\c d"@x`:                    `a"b\c d@x`,
		`"a\`:                              `a\`,
	} {
		if got := NormalMessageID([]byte(id)); string(got) != want {
			t.Errorf("%s: got %s, want %s", id, got, want)
		}
	}
}

func FuzzSortData(f *testing.F) {
	p := NewParser(Limits{})
	_, _ = p.Write([]byte("Date: 31 Dec 2000 99:99\r\nFrom: a <b@c>\r\nReferences: <1@x> <2@x>\r\nSubject: s\r\n\r\n"))
	f.Add(p.Finish().AppendBinary(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var d SortData
		err := DecodeSortData(b, &d)
		for _, member := range []int{EnvelopeFrom, EnvelopeTo, EnvelopeCc} {
			_, _ = d.Address(member)
		}
		m, whole := Decode(b)
		if whole != nil {
			return
		}
		if err != nil {
			t.Fatalf("DecodeSortData: %v, although Decode succeeds", err)
		}
		if string(d.Subject) != m.Subject || string(d.MessageID) != m.MessageID || len(d.References) != len(m.References) ||
			!m.Date.IsZero() && !d.Date.Equal(m.Date) {
			t.Errorf("got %q, want %+v", d, m)
		}
	})
}
