package transfer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestLeftOutMail checks that the import names each file and directory with mail in places where mail
// programs do not show it.
func TestLeftOutMail(t *testing.T) {
	mbox, message := mboxLine1+emlText+"1\n\nx\n", "From: a@example.org\nSubject: 2\n\nx\n"
	for _, c := range []struct {
		path, content string
		named         string // the file or directory in the warning; "": the mail is imported
	}{
		{"mbox-of-mutt", mbox, ""},
		{"letter.eml", message, "letter.eml"},
		{"17", message, "17"},
		{"notes", message, "notes"},
		{"cyrus.index", "\x00\x00\x00\x01", "cyrus.index"},
		{".old", mbox, ".old"},
		{"nstmp", mbox, "nstmp"},
		{"page.html", message, "page.html"},
		{".Archive/2015/letter", message, ".Archive"},
		{".mail/work/cur/1.a:2,", compressed(t, message)["gzip"], ".mail"},
		{".pst/outlook.pst", "!BDN", ".pst"},
		{"sieve/letter.eml~", message, "sieve/letter.eml~"},
		{"cur/.1.b:2,S.Xf3k9d", message, "cur/.1.b:2,S.Xf3k9d"}, // of an interrupted rsync
		{"cur/2015/1.a:2,", message, "cur/2015"},
		{"Work.msf", "< <(a=c)>(80=ns:msg:db:row:scope:msgs:all)(88=flags)>{1:^80 {(k^96:c)(s=9)} [1(^88=1)]}", "Work.msf"},
		{".Sent/new/1.b", "Subject: 2\n\n", ""},
		{".Sent/letter", message, ".Sent"},
	} {
		files := map[string]string{"cur/1.a:2,": "Subject: 1\n\n", c.path: c.content}
		got, report, warnings := imported(t, files, Options{})
		if c.named == "" {
			if len(got) != 2 || !report.Complete() {
				t.Errorf("%s: %q %q", c.path, got, warnings)
			}
			continue
		}
		if len(got) != 1 || report.Complete() || len(warnings) != 1 || !strings.Contains(warnings[0], "/"+c.named+`" was not imported: `) {
			t.Errorf("%s: %q %+v %q", c.path, got, report, warnings)
		}
	}
}

// TestLeftOutOthers checks the report about files and directories without mail. They do not make an
// import incomplete.
func TestLeftOutOthers(t *testing.T) {
	files := map[string]string{
		"cur/1.a:2,": "Subject: 1\n\n", "cur/.DS_Store": "\x00\x00\x00\x01Bud1", "tmp/1.b": "Subj", ".Sent/new/": "", ".notmuch/xapian/postlist.glass": "\x0f\x0dXapian",
		"dovecot.index.log": "\x01\x03", ".Sent/dovecot.index.log": "\x01\x03", "sieve/main.sieve": "keep;\n", "maildirfolder": "", uidListFile: "3 V5 N9\n", subscriptionsFile: "Sent\n",
		"from": "From a@example.org  Fri Jan  2 03:04:05 2015\n Subject: x\n  Folder: Work\t\t17\n", "web/cache": "Content-Type: text/html\nDate: Fri, 2 Jan 2015 03:04:05 +0000\n",
	}
	folder := t.TempDir()
	writeFiles(t, folder, files)
	if err := os.Symlink(folder, filepath.Join(folder, "loop")); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(filepath.Join(folder, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	report, warnings := reportOf(t, folder)
	if !report.Complete() || len(warnings) > 0 {
		t.Errorf("%+v %q", report, warnings)
	}
	var b strings.Builder
	if err := report.Write(&b); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(`  FOUND  IMPORTED  HERE ALREADY  SKIPPED  FOLDER
      1         1             0        0  INBOX
      0         0             0        0  Sent
%[1]s: left out 1, linked to a folder that contains this source, or that is part of it: loop
%[1]s: left out 1, neither file nor folder: pipe
%[1]s: left out 1, only deliveries that were never completed: tmp
%[1]s: left out 8, without mail: cur/.DS_Store, .notmuch, web/cache, dovecot.index.log (2 times), from, maildirfolder, sieve/main.sieve
`, folder)
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Error(diff)
	}
}

// reportOf imports a directory into an empty store.
func reportOf(t *testing.T, folder string) (report Report, warnings []string) {
	t.Helper()
	source, err := Open(t.Context(), folder, Options{})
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
	return report, warnings
}
