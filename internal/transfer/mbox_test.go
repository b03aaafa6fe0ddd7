package transfer

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// readMbox returns "date flags body" for each message.
func readMbox(t *testing.T, text string, mboxo bool) []string {
	t.Helper()
	var got []string
	keys := map[string]bool{}
	for item, err := range mboxOf(text, mboxo).items() {
		if err != nil {
			got = append(got, fmt.Sprintf("%T", err))
			continue
		}
		r, err := item.Open()
		if err != nil {
			t.Fatal(err)
		}
		body := readAll(t, r)
		if int64(len(body)) != item.Size {
			t.Errorf("the Item has size %d, but the message has %d bytes", item.Size, len(body))
		}
		if keys[item.Key] {
			t.Errorf("two messages have the key %s", item.Key)
		}
		keys[item.Key] = true
		got = append(got, fmt.Sprintf("%s %v %q", item.Received.UTC().Format("2006-01-02T15:04:05"), item.Flags.List(), body))
	}
	return got
}

// mboxOf is an mbox file in memory.
func mboxOf(text string, mboxo bool) mboxFile {
	return mboxFile{date: someDay, mboxo: mboxo, open: func() (readerAtCloser, error) {
		return struct {
			*strings.Reader
			io.Closer
		}{strings.NewReader(text), io.NopCloser(nil)}, nil
	}}
}

func TestMbox(t *testing.T) {
	const day = "Fri Jan  2 03:04:05 2015"
	for _, c := range []struct {
		name, text string
		mboxo      bool
		want       []string
	}{
		{name: "empty"},
		{name: "two", text: "From a@b " + day + "\nSubject: 1\n\nx\n\nFrom c@d " + day + "\nSubject: 2\n\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "Subject: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [] "Subject: 2\r\n\r\ny\r\n"`}},
		{name: "CRLF", text: "From a@b " + day + "\r\nSubject: 1\r\n\r\nx\r\n\r\nFrom c@d " + day + "\r\n\r\ny\r\n\r\n",
			want: []string{`2015-01-02T03:04:05 [] "Subject: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [] "\r\ny\r\n"`}},
		{name: "From in a body", text: "From a@b " + day + "\n\nx\nFrom c@d " + day + "\n\nFrom here to there\n",
			want: []string{"*transfer.Doubt", `2015-01-02T03:04:05 [] "\r\nx\r\nFrom c@d Fri Jan  2 03:04:05 2015\r\n\r\nFrom here to there\r\n"`}},
		{name: "mboxrd", text: "From a@b " + day + "\n\n>From x\n>>From y\n> From z\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\nFrom x\r\n>From y\r\n> From z\r\n"`}},
		{name: "mboxo", mboxo: true, text: "From a@b " + day + "\n\n>From x\n>>From y\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\nFrom x\r\n>>From y\r\n"`}},
		{name: "status", text: "From a " + day + "\nStatus: RO\nX-Status: AFDT\nSubject: s\nX-Keywords: Work $Label1 bad(1    \nX-UID: 5\nStatus-x: k\n\nStatus: body\n",
			want: []string{`2015-01-02T03:04:05 [\Answered \Flagged \Deleted \Seen \Draft $Label1 Work] "Subject: s\r\nStatus-x: k\r\n\r\nStatus: body\r\n"`}},
		{name: "folded status", text: "From a " + day + "\nX-Keywords: one\n two\nSubject: s\n\n",
			want: []string{`2015-01-02T03:04:05 [one two] "Subject: s\r\n\r\n"`}},
		{name: "Thunderbird", text: "From - " + day + "\nX-Mozilla-Status: 1007\nX-Mozilla-Status2: 00800000\nX-Mozilla-Keys: $label2    \nA: b\n\nx\n\n" +
			"From - " + day + "\nX-Mozilla-Status: 0009\nA: gone\n\nx\n",
			want: []string{`2015-01-02T03:04:05 [\Answered \Flagged \Seen $Forwarded $label2 $MDNSent] "A: b\r\n\r\nx\r\n"`, "*transfer.Skipped"}},
		{name: "UW imapd", text: "From MAILER-DAEMON " + day + "\nSubject: DON'T DELETE THIS MESSAGE\nX-IMAP: 1 2\n\nx\n\nFrom a " + day + "\nX-IMAPbase: 1 2\n\ny\n",
			want: []string{"*transfer.Skipped", `2015-01-02T03:04:05 [] "\r\ny\r\n"`}},
		{name: "zones", text: "From a Fri Jan  2 03:04:05 2015 +0100\n\n1\n\nFrom a Fri Jan  2 03:04:05 +0100 2015\n\n2\n\nFrom a Fri Jan 2 03:04 2015\n\n3\n",
			want: []string{`2015-01-02T02:04:05 [] "\r\n1\r\n"`, `2015-01-02T02:04:05 [] "\r\n2\r\n"`, `2015-01-02T03:04:00 [] "\r\n3\r\n"`}},
		{name: "no date", text: "From somewhere\n\nx\n", want: []string{`2021-03-04T05:06:07 [] "\r\nx\r\n"`}},
		{name: "the same twice", text: "From a " + day + "\n\nx\n\nFrom a " + day + "\n\nx\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\nx\r\n"`, `2015-01-02T03:04:05 [] "\r\nx\r\n"`}},
		{name: "nothing after From", text: "From a " + day, want: []string{`2015-01-02T03:04:05 [] ""`}},
		{name: "empty messages", text: "From a " + day + "\n\nFrom b " + day + "\n\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\n"`, `2015-01-02T03:04:05 [] "\r\n"`}},
		{name: "no last line end", text: "From a " + day + "\n\nx", want: []string{`2015-01-02T03:04:05 [] "\r\nx"`}},
		{name: "separators without anything", text: "From \r\nDate: Mon, 6 Jan 2020 10:01:00 +0000\r\nA: 1\r\n\r\nx\r\n\r\nFrom \r\nDate: Mon, 6 Jan 2020 11:02:00 +0100\r\nA: 2\r\n\r\ny\r\n\r\n",
			want: []string{`2020-01-06T10:01:00 [] "Date: Mon, 6 Jan 2020 10:01:00 +0000\r\nA: 1\r\n\r\nx\r\n"`,
				`2020-01-06T10:02:00 [] "Date: Mon, 6 Jan 2020 11:02:00 +0100\r\nA: 2\r\n\r\ny\r\n"`}},
		{name: "an address only, no empty line", text: "From 17@xxx\nA: 1\nB: 1\n\nx\nFrom 18@xxx\nA: 2\nB: 2\n\ny\n",
			want: []string{`2021-03-04T05:06:07 [] "A: 1\r\nB: 1\r\n\r\nx\r\n"`, `2021-03-04T05:06:07 [] "A: 2\r\nB: 2\r\n\r\ny\r\n"`}},
		{name: "no empty line", text: "From a " + day + "\nA: 1\n\nx\nFrom b " + day + "\nA: 2\n\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [] "A: 2\r\n\r\ny\r\n"`}},
		{name: "words after the year", text: "From a " + day + " PST\nA: 1\n\nx\n\nFrom b " + day + " remote from host\nA: 2\n\ny\n",
			want: []string{`2015-01-02T11:04:05 [] "A: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [] "A: 2\r\n\r\ny\r\n"`}},
		{name: "a date in another language", text: "From a " + day + "\nA: 1\n\nx\n\nFrom b Fr Jän 2 03:04:05 2015\nA: 2\nDate: Fri, 2 Jan 2015 03:04:05 +0000\n\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [] "A: 2\r\nDate: Fri, 2 Jan 2015 03:04:05 +0000\r\n\r\ny\r\n"`}},
		{name: "a separator quoted in text", text: "From a " + day + "\nA: 1\n\nSee:\n\nFrom b " + day + "\nis a separator.\n",
			want: []string{"*transfer.Doubt", `2015-01-02T03:04:05 [] "A: 1\r\n\r\nSee:\r\n\r\nFrom b Fri Jan  2 03:04:05 2015\r\nis a separator.\r\n"`}},
		{name: "a sentence", text: "From a " + day + "\nA: 1\n\nx\n\nFrom now on: nothing\nmore.\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\n\r\nx\r\n\r\nFrom now on: nothing\r\nmore.\r\n"`}},
		{name: "a sentence before text that looks like fields", text: "From a " + day + "\nA: 1\n\nx\n\nFrom these you can choose\nred: 1\nblue: 2\n",
			want: []string{"*transfer.Doubt", `2015-01-02T03:04:05 [] "A: 1\r\n\r\nx\r\n\r\nFrom these you can choose\r\nred: 1\r\nblue: 2\r\n"`}},
		{name: "Content-Length", text: "From a " + day + "\nContent-Length: 46\nLines: 3\nA: 1\n\n>From x\n\nFrom b " + day + "\nA: 2\n\nFrom c " + day + "\nA: 3\n\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\n\r\n>From x\r\n\r\nFrom b Fri Jan  2 03:04:05 2015\r\nA: 2\r\n"`, `2015-01-02T03:04:05 [] "A: 3\r\n\r\ny\r\n"`}},
		{name: "Content-Length without the last line end", text: "From a " + day + "\nContent-Length: 1\n\nx\n\nFrom b " + day + "\nA: 2\n\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\nx\r\n"`, `2015-01-02T03:04:05 [] "A: 2\r\n\r\n"`}},
		{name: "a wrong Content-Length", text: "From a " + day + "\nContent-Length: 9999999999999999999\n\n>From x\n\nFrom b " + day + "\nContent-Length: 3\n\ny\ny\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "\r\nFrom x\r\n"`, `2015-01-02T03:04:05 [] "\r\ny\r\ny\r\ny\r\n"`}},
		{name: "mixed line ends", text: "From a " + day + "\nA: 1\r\nB: 2\n\none\r\r\ntwo\r three\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\nB: 2\r\n\r\none\r\ntwo\r three\r\n"`}},
		{name: "Takeout", text: "From 17@xxx Mon Jan 06 10:01:00 +0000 2020\r\nX-Gmail-Labels: Inbox,Unread\r\n\r\nx\r\n\r\nFrom 18@xxx Mon Jan 06 10:01:00 +0000 2020\r\n" +
			"X-Gmail-Labels: =?UTF-8?Q?Posteingang,\"a,_b\",Ge=C3=B6ffnet,?=\r\n =?UTF-8?Q?Markiert?=\r\n\r\ny\r\n",
			want: []string{`2020-01-06T10:01:00 [] "X-Gmail-Labels: Inbox,Unread\r\n\r\nx\r\n"`,
				`2020-01-06T10:01:00 [\Flagged \Seen] "X-Gmail-Labels: =?UTF-8?Q?Posteingang,\"a,_b\",Ge=C3=B6ffnet,?=\r\n =?UTF-8?Q?Markiert?=\r\n\r\ny\r\n"`}},
		{name: "public-inbox", text: "From mboxrd@z Thu Jan  1 00:00:00 1970\nDate: Mon, 6 Jan 2020 11:00:00 +0100\n\nx\n",
			want: []string{`2020-01-06T10:00:00 [] "Date: Mon, 6 Jan 2020 11:00:00 +0100\r\n\r\nx\r\n"`}},
		{name: "git", text: "From 0123456789abcdef0123456789abcdef01234567 Mon Sep 17 00:00:00 2001\nReceived: by b; Mon, 6 Jan 2020 11:00:00 +0100 (CET)\nReceived: by a\n\nx\n",
			want: []string{`2020-01-06T10:00:00 [] "Received: by b; Mon, 6 Jan 2020 11:00:00 +0100 (CET)\r\nReceived: by a\r\n\r\nx\r\n"`}},
		{name: "moved in Thunderbird", text: "From - Fri Jan  2 03:04:05 2015\nDate: Mon, 6 Jan 2014 11:00:00 +0100\n\nx\n",
			want: []string{`2014-01-06T10:00:00 [] "Date: Mon, 6 Jan 2014 11:00:00 +0100\r\n\r\nx\r\n"`}},
		{name: "fields that came with the message", text: "From a " + day + "\nA: 1\n\nx\n\nFrom b " + day + "\nX-IMAP: 1\nX-Mozilla-Status: 0009\n\ny\n",
			want: []string{`2015-01-02T03:04:05 [] "A: 1\r\n\r\nx\r\n"`, `2015-01-02T03:04:05 [\Seen] "X-IMAP: 1\r\n\r\ny\r\n"`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if diff := cmp.Diff(c.want, readMbox(t, c.text, c.mboxo)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestMboxLongLines checks that lines longer than all buffers are read completely, in the header
// and in the body.
func TestMboxLongLines(t *testing.T) {
	long := strings.Repeat("x", 200_000)
	text := "From a Fri Jan  2 03:04:05 2015\nX-Keywords: k " + long + "\nA: >From " + long + "\n\n>From " + long + "\nFrom " + long + "\n"
	want := []string{fmt.Sprintf("2015-01-02T03:04:05 [k] %q", "A: >From "+long+"\r\n\r\nFrom "+long+"\r\nFrom "+long+"\r\n")}
	if diff := cmp.Diff(want, readMbox(t, text, false)); diff != "" {
		t.Error(diff[:min(len(diff), 1000)])
	}
}

func TestImportMbox(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mbox")
	const first = "From a Fri Jan  2 03:04:05 2015\nStatus: R\n\n1\n\n"
	writeFiles(t, filepath.Dir(path), map[string]string{"mbox": first + first})
	s, journals := newMemStore(t), t.TempDir()
	result, _, err := importFrom(t, s, journals, path, Options{Into: "Old"})
	if err != nil || result.Messages != 2 {
		t.Fatal(result, err)
	}
	// A mail program adds a message, and changes its own header fields in the older messages. The
	// next import must import only the new message.
	grown := strings.ReplaceAll(first+first, "Status: R", "Status: RO\nX-Status: A") + "From b " + someDay.Format(time.ANSIC) + "\n\n2\n"
	if err := os.WriteFile(path, []byte(grown), 0o600); err != nil {
		t.Fatal(err)
	}
	result, _, err = importFrom(t, s, journals, path, Options{Into: "Old"})
	if err != nil || result.Messages != 1 || result.Known != 2 {
		t.Fatal(result, err)
	}
	if last := s.named("Old").messages[2]; last.body != "\r\n2\r\n" || !last.Received.Equal(someDay) {
		t.Errorf("%+v", last)
	}

	writeFiles(t, filepath.Dir(path), map[string]string{"other": "Subject: no mbox\n\n"})
	if _, err := Open(t.Context(), filepath.Join(filepath.Dir(path), "other"), Options{}); err == nil {
		t.Error("a file that is not an mbox was opened")
	}
}

// TestFormerKeys checks that a message is not imported again if the first release has imported it.
// The hashes of that release were different.
func TestFormerKeys(t *testing.T) {
	folder := t.TempDir()
	const text = "From a Fri Jan  2 03:04:05 2015\nContent-Length: 2\nA: 1\n\nx\n\nFrom a Fri Jan  2 03:04:05 2015\nA: 1\r\nB: 2\n\ny\n"
	writeFiles(t, folder, map[string]string{"mbox": text})
	s, journals := newMemStore(t), t.TempDir()
	j, err := OpenJournal(journals, s.account, filepath.Join(folder, "mbox"), false)
	if err != nil {
		t.Fatal(err)
	}
	in := intent{Box: s.named("INBOX").ID.String()}
	for _, message := range []string{"Content-Length: 2\r\nA: 1\r\n\r\nx\r\n", "A: 1\r\nB: 2\n\ny\n"} {
		sum, _, err := hashOf(strings.NewReader(message))
		if err != nil {
			t.Fatal(err)
		}
		in.Items = append(in.Items, intentEntry{Key: sum + ".1"})
	}
	for _, err := range []error{j.intend(t.Context(), in), j.finish(s.named("INBOX").ID, in, true), j.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if result, _, err := importFrom(t, s, journals, filepath.Join(folder, "mbox"), Options{}); err != nil || result.Known != 2 || result.Messages != 0 {
		t.Errorf("%+v %v", result, err)
	}
}

// TestTextFiles imports mail in the text formats that people use to save it. If a format is not
// supported, the error must name the reason.
func TestTextFiles(t *testing.T) {
	const text = "From a Fri Jan  2 03:04:05 2015\nA: 1\n\nx\n\nFrom b Fri Jan  2 03:04:05 2015\nA: 2\n\ny\n"
	for _, c := range []struct{ name, text, want string }{
		{"BOM", "\xef\xbb\xbf" + text, ""},
		{"empty lines", "\r\n\n" + text, ""},
		{"Mac", strings.ReplaceAll(text, "\n", "\r"), ""},
		{"UTF-16 with BOM", "\xff\xfeF\x00", "UTF-16"},
		{"UTF-16", "F\x00r\x00o\x00m\x00 \x00", "UTF-16"},
		{"gzip", "\x1f\x8b\x08\x00", "compressed with gzip"},
		{"ZIP", "PK\x03\x04", "ZIP"},
		{"Outlook", "!BDN", "readpst"},
		{"other", "hello\n", "does not begin with"},
	} {
		t.Run(c.name, func(t *testing.T) {
			folder := t.TempDir()
			writeFiles(t, folder, map[string]string{"mbox": c.text})
			source, err := Open(t.Context(), filepath.Join(folder, "mbox"), Options{})
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%v, want %q", err, c.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for item, err := range source.Folders[0].Items {
				if err != nil {
					t.Fatal(err)
				}
				r, err := item.Open()
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, readAll(t, r))
			}
			if diff := cmp.Diff([]string{"A: 1\r\n\r\nx\r\n", "A: 2\r\n\r\ny\r\n"}, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestMboxChangesMeanwhile changes the mbox file after the import has found its large messages, and
// before it reads them again. The import must not store wrong text, and the next run must import all
// messages.
func TestMboxChangesMeanwhile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mbox")
	text := strings.Repeat("a line of text\n", maxInMemory/10) + "\n"
	one := "From a Fri Jan  2 03:04:05 2015\nA: 1\n\n" + text
	two := "From a Fri Jan  2 03:04:05 2015\nA: 2\n\n" + text
	for _, after := range []string{two + one, two} {
		writeFiles(t, filepath.Dir(path), map[string]string{"mbox": one + two})
		s, journals := newMemStore(t), t.TempDir()
		source, err := Open(t.Context(), path, Options{})
		if err != nil {
			t.Fatal(err)
		}
		items := source.Folders[0].Items
		source.Folders[0].Items = func(yield func(Item, error) bool) {
			items(yield)
			writeFiles(t, filepath.Dir(path), map[string]string{"mbox": after})
		}
		j, err := OpenJournal(journals, s.account, source.Path, false)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), s, source, j, Watcher{}); !errors.Is(err, errChanged) || len(s.named("INBOX").messages) > 0 {
			t.Errorf("%v, %d messages", err, len(s.named("INBOX").messages))
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		result, _, err := importFrom(t, s, journals, path, Options{})
		if want := strings.Count(after, "From "); err != nil || result.Messages != want {
			t.Errorf("%+v %v, want %d messages", result, err, want)
		}
	}
}
