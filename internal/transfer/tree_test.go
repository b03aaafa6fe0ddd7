package transfer

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// imported creates a directory with these files and imports it. It returns "mailbox flags subject
// date" for each message, the counts of all folders, and the warnings.
func imported(t *testing.T, files map[string]string, o Options) (messages []string, report Report, warnings []string) {
	t.Helper()
	folder := t.TempDir()
	writeFiles(t, folder, files)
	source, err := Open(t.Context(), folder, o)
	if err != nil {
		t.Fatal(err)
	}
	s := newMemStore(t)
	j, err := OpenJournal(t.TempDir(), s.account, source.Path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	watch := Watcher{Warn: func(text string) { warnings = append(warnings, text) }, Counted: func(c Count) { report = append(report, c) }}
	if _, err := Import(t.Context(), s, source, j, watch); err != nil {
		t.Fatal(err)
	}
	for _, b := range s.boxes {
		for _, m := range b.messages {
			_, subject, _ := strings.Cut(m.body, "Subject: ")
			subject, _, _ = strings.Cut(subject, "\r\n")
			messages = append(messages, strings.TrimSpace(fmt.Sprintf("%s %v %s %s", b.Name, m.Flags.List(), subject, m.Received.UTC().Format("2006-01-02"))))
		}
	}
	slices.Sort(messages)
	if len(s.subs) == 0 {
		t.Error("no mailbox is subscribed to")
	}
	return messages, report, warnings
}

const (
	mboxLine1 = "From a Fri Jan  2 03:04:05 2015\n"
	emlText   = "Date: Fri, 2 Jan 2015 03:04:05 +0000\nSubject: "
)

// TestTrees imports folders in the forms that mail programs and servers use.
func TestTrees(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
		into  string
		want  []string
	}{
		{"nested Maildirs", map[string]string{
			"cur/1.a:2,S": "Subject: 1\n\n", "new/": "", "tmp/": "", "Sent/cur/1.a:2,": "Subject: 2\n\n", "Sent/new/": "",
			"Archive/2020/cur/1.a:2,": "Subject: 3\n\n", "a.b/cur/1.a": "Subject: 4\n\n", "Entw&APw-rfe/new/1.a": "Subject: 5\n\n",
			"sieve/main.sieve": "keep;\n", "dovecot.sieve": "keep;\n",
		}, "", []string{"Archive/2020 [] 3 2021-03-04", `Entwürfe [] 5 2021-03-04`, `INBOX [\Seen] 1 2021-03-04`, "Sent [] 2 2021-03-04", "a.b [] 4 2021-03-04"}},
		{"a Maildir without new and tmp, copied to where names have no colon", map[string]string{
			"cur/1420167845.M1.host;2,S": "Subject: 1\n\n", ".Sent/cur/1420167845.M1.host!2,F": "Subject: 2\n\n",
		}, "", []string{`INBOX [\Seen] 1 2015-01-02`, `Sent [\Flagged] 2 2015-01-02`}},
		{"Courier", map[string]string{
			"cur/1.a:2,S": "Subject: 1\n\n", "cur/1.b:2,": "Subject: 2\n\n", "cur/1.c:2,": "Subject: 3\n\n", "courierimapkeywords/:list": "Work\nbad(\nlater\n\n1.a:0 2\n1.b:1\n1.c:0\n",
			"courierimapkeywords/.5.1.c": "older\n", "courierimapkeywords/.17.1.c": "newer\n", "courierimapkeywords/.tmp.1": "x\n", "courierimapkeywords/1.b": "newest\n",
		}, "Old", []string{`Old [\Seen later Work] 1 2021-03-04`, "Old [newer] 3 2021-03-04", "Old [newest] 2 2021-03-04"}},
		{"a message with the line ends of old Macs", map[string]string{
			"a.eml": strings.ReplaceAll(emlText+"1\n\nx\n", "\n", "\r"),
		}, "", []string{"INBOX [] 1 2015-01-02"}},
		{"message files", map[string]string{
			"a.eml": emlText + "1\nX-Mozilla-Status: 0001\n\n", "b.EML": mboxLine1 + emlText + "2\n\n", "Work/2015/\xff.eml": emlText + "3\n\n", "Work/7": emlText + "4\n\n",
		}, "", []string{`INBOX [\Seen] 1 2015-01-02`, "INBOX [] 2 2015-01-02", "Work [] 4 2015-01-02", "Work/2015 [] 3 2015-01-02"}},
		{"a Maildir whose names have no dates", map[string]string{"cur/1:2,S": emlText + "1\n\n"}, "", []string{`INBOX [\Seen] 1 2015-01-02`}},
		{"MH", map[string]string{
			"inbox/1": emlText + "1\n\n", "inbox/2": emlText + "2\n\n", "inbox/10": emlText + "10\n\n", "inbox/,3": emlText + "3\n\n",
			"inbox/.mh_sequences": "cur: 2\nunseen: 1\n 4-10\nFlagged: 9-11 1-3 2\nreplied: 2\n", "work/1": emlText + "4\n\n",
			"context": "Current-Folder: inbox\natr-cur-/home/ann/Mail/work: 1\n", "inbox/.claws_mark": "\x02\x00\x00\x00",
		}, "", []string{`INBOX [\Answered \Flagged \Seen] 2 2015-01-02`, `INBOX [\Flagged] 1 2015-01-02`, `INBOX [\Flagged] 10 2015-01-02`, "work [] 4 2015-01-02"}},
		{"Evolution", map[string]string{
			"cur/1:2,": emlText + "1\n\n", "..maildir++": "maildir++ 1", ".Old_5FMail_2E1.R&D/cur/1:2,": emlText + "2\n\n", "..Work/cur/1:2,": emlText + "3\n\n",
			".a_2/cur/1:2,": emlText + "4\n\n", ".Gr_C3_B6_C3_9Fe/cur/1:2,": emlText + "5\n\n", ".Work.cmeta": "x", "folders.db": "x",
		}, "", []string{"Größe [] 5 2015-01-02", "INBOX [] 1 2015-01-02", "INBOX/Work [] 3 2015-01-02", "Old_Mail.1/R&D [] 2 2015-01-02", "a_2 [] 4 2015-01-02"}},
		{"Thunderbird with a file for each message", map[string]string{
			"Inbox/cur/a@example.org.eml": "X-Mozilla-Status: 0005\nX-Mozilla-Status2: 00800000\nX-Mozilla-Keys: $label1  \n" + emlText + "1\n\n", "Inbox/tmp/": "",
			"Inbox.sbd/Work/cur/1420167845.eml": emlText + "2\n\n",
		}, "", []string{`INBOX [\Flagged \Seen $label1 $MDNSent] 1 2015-01-02`, "INBOX/Work [] 2 2015-01-02"}},
		{"Apple Mail", map[string]string{
			"INBOX.mbox/0A/Data/1/Messages/1.emlx": fmt.Sprintf("%-10d\n%s", len(emlText)+3, emlText+"1\n\n") +
				`<?xml version="1.0"?><plist version="1.0"><dict><key>x</key><dict><key>flags</key><integer>2</integer></dict>` +
				`<key>date-received</key><integer>1420254245</integer><key>flags</key><integer>8590195729</integer></dict></plist>`,
			"INBOX.mbox/Info.plist": "x", "INBOX.mbox/0A/Data/Attachments/1/2/x.pdf": "x",
			"Work.mbox/mbox": mboxLine1 + emlText + "2\n\n", "Work.mbox/table_of_contents": "x", "Work.mbox/Old.mbox/mbox": mboxLine1 + emlText + "3\n\n",
		}, "", []string{`INBOX [\Flagged \Seen] 1 2015-01-03`, "Work [] 2 2015-01-02", "Work/Old [] 3 2015-01-02"}},
		{"Thunderbird", map[string]string{
			"Inbox": mboxLine1 + emlText + "1\n\n", "Inbox.msf": "x", "msgFilterRules.dat": "x", "Inbox.sbd/Work": mboxLine1 + emlText + "2\n\n", "Trash": "", "Trash.msf": "x",
		}, "", []string{"INBOX [] 1 2015-01-02", "INBOX/Work [] 2 2015-01-02"}},
		{"a profile of Thunderbird", map[string]string{
			"prefs.js": "x", "Mail/Local Folders/Inbox": mboxLine1 + emlText + "1\n\n", "ImapMail/host/INBOX": mboxLine1 + emlText + "2\n\n", "Mail/empty/Trash": "", "other.sqlite": "x",
			"folderCache.json":              `{"C:\\Users\\ada\\x.default\\Mail\\Local Folders\\Gr0f703c59.msf":{"folderName":"Größe/1.5","flags":4}}`,
			"Mail/Local Folders/Gr0f703c59": mboxLine1 + emlText + "3\n\n", "Mail/Local Folders/Gr0f703c59.sbd/x": mboxLine1 + emlText + "4\n\n",
		}, "", []string{"Local Folders/Größe_1.5 [] 3 2015-01-02", "Local Folders/Größe_1.5/x [] 4 2015-01-02", "Local Folders/Inbox [] 1 2015-01-02", "host/INBOX [] 2 2015-01-02"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, report, _ := imported(t, c.files, Options{Into: c.into})
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
			if complete := c.name != "Thunderbird"; report.Complete() != complete { // not a valid index
				t.Errorf("%+v", report)
			}
		})
	}
}

// TestLeftOut: if a file may contain mail but is not imported, there must be a warning with its
// name, and the import is not complete.
func TestLeftOut(t *testing.T) {
	messages, report, warnings := imported(t, map[string]string{
		"good.eml": emlText + "1\n\n", "empty.eml": "", "mail.pst": "!BDN", "letter.txt": "Dear", "cut.emlx": "900\nSubject: x\n",
		"3.partial.emlx": "12\nSubject: 2\n\n",
	}, Options{})
	if want := []string{"INBOX [] 1 2015-01-02", "INBOX [] 2 2021-03-04"}; !slices.Equal(messages, want) {
		t.Errorf("%q, want %q", messages, want)
	}
	if report.Complete() {
		t.Errorf("%+v", report)
	}
	all := strings.Join(warnings, "\n")
	for _, text := range []string{"mail.pst", "readpst", "letter.txt", "empty.eml: the file is empty", "cut.emlx: the file is incomplete", `"3.partial.emlx" is imported without attachments`} {
		if !strings.Contains(all, text) {
			t.Errorf("%q is not in:\n%s", text, all)
		}
	}
	var b strings.Builder
	if err := report.Write(&b); err != nil || !strings.Contains(b.String(), "4         2             0        2  INBOX\n") ||
		!strings.Contains(b.String(), "INBOX: skipped 2: unreadable, see the warnings\n") {
		t.Errorf("%s%v", b.String(), err)
	}
}

// TestMozillaIndex: Thunderbird has written some flags and deletions only to its index. The import
// must apply them.
func TestMozillaIndex(t *testing.T) {
	const mbox = "From - Fri Jan  2 03:04:05 2015\nSubject: 1\n\nx\n\nFrom - Fri Jan  2 03:04:05 2015\nSubject: 2\n\ny\n\nFrom - Fri Jan  2 03:04:05 2015\nSubject: 3\n\nz\n\n"
	msf := fmt.Sprintf(`// <!-- <mdb:mork:z v="1.4"/> -->
< <(a=c)> // (f=iso-8859-1)
  (80=ns:msg:db:row:scope:msgs:all)(88=flags)(96=ns:msg:db:table:kind:msgs)
  (9F=ns:msg:db:row:scope:dbfolderinfo:all)(A3=folderSize)(A4=expungedBytes)(A7=x\)$41)(B1=storeToken)(B4=keywords)>
<(90=47)(A4=\$label1 la\
ter)(83=Gr$C3$B6\)e)>
{1:^80 {(k^96:c)(s=9)}
  [1(^B1=0)(^88=5)(^B4^A4)]
  [2(^B1^90)(^88=1)]
  [3(^B1=94)(^88=0)]}
{1:^9F {(k^A0:c)(s=9u)} [1(^A3=%x)(^A4=10)(^A7^83)]}
@$${5{@
{1:^80 {(k^96:c)(s=9)} -
  [-2]}
[3:^80(^88=2)]
@$$}5}@
`, len(mbox))
	files := map[string]string{"Gr1234abcd": mbox, "Gr1234abcd.msf": msf}
	got, report, warnings := imported(t, files, Options{})
	want := []string{`Gr1234abcd [\Answered] 3 2015-01-02`, `Gr1234abcd [\Flagged \Seen $label1 later] 1 2015-01-02`}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if len(report) != 1 || !report.Complete() || len(warnings) > 0 || report[0].Found != 3 || len(report[0].Skipped) != 1 {
		t.Errorf("%+v %q", report, warnings)
	}
	// The index contains the size of its mbox file. If the file has another size, the import
	// ignores the index.
	files = maps.Clone(files)
	files["Gr1234abcd"] += mbox
	if got, report, _ := imported(t, files, Options{}); len(got) != 6 || report.Complete() {
		t.Errorf("%q %+v", got, report)
	}
}

func TestCompressions(t *testing.T) {
	folder := t.TempDir()
	files := map[string]string{"new/": "", "cur/9.a": "BZh is how this text begins\n"}
	for name, text := range compressed(t, "Subject: z\n\nx\n") {
		files["cur/"+name] = text
	}
	writeFiles(t, folder, files)
	s := newMemStore(t)
	result, warnings, err := importFrom(t, s, t.TempDir(), folder, Options{})
	if err != nil || result.Failed != 1 || len(warnings) != 1 || !strings.Contains(warnings[0], "mail_crypt") {
		t.Errorf("%+v %q %v", result, warnings, err)
	}
	for _, m := range s.named("INBOX").messages {
		if m.body != "Subject: z\r\n\r\nx\r\n" && !strings.HasPrefix(m.body, "BZh is") {
			t.Errorf("%q", m.body)
		}
	}
	if n := len(s.named("INBOX").messages); n != len(files)-2 {
		t.Errorf("%d messages of %d files", n, len(files))
	}
	if _, err := Open(t.Context(), filepath.Join(folder, "cur", "gzip"), Options{}); err == nil {
		t.Error("a compressed mbox was opened")
	}
}

// TestLinks checks that a symbolic link into the tree neither duplicates mail nor causes an endless
// loop.
func TestLinks(t *testing.T) {
	folder := t.TempDir()
	writeFiles(t, folder, map[string]string{"cur/1.a": "1\n", "Work/cur/1.a": "2\n"})
	root := filepath.Join(folder, "root")
	if err := os.Symlink("/", root); err != nil {
		t.Fatal(err)
	}
	if tr := (&tree{root: sourceRoot(folder)}); !tr.contains(root) {
		t.Fatal("a link to / is not recognised as a folder that contains the tree")
	}
	for _, name := range []string{"loop", "Work/loop"} {
		if err := os.Symlink(folder, filepath.Join(folder, name)); err != nil {
			t.Fatal(err)
		}
	}
	if result, _, err := importFrom(t, newMemStore(t), t.TempDir(), folder, Options{}); err != nil || result.Messages != 2 {
		t.Errorf("%+v %v", result, err)
	}
}
