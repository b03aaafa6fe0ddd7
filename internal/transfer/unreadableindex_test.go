package transfer

import (
	"strings"
	"testing"
)

// A later import would not add the flags, so no message is imported without them.
func TestUnreadableFileOfFlags(t *testing.T) {
	const text = "Subject: x\n\n"
	maildir := map[string]string{"cur/1.a:2,a": text}
	for name, folder := range map[string]map[string]string{
		keywordsFile:                        maildir,
		uidListFile:                         maildir,
		courierKeywords + "/" + courierList: maildir,
		courierKeywords + "/1.a":            maildir,
		dovecotLogFile:                      withDovecotIndex(t),
		mhSequencesFile:                     {"1": "From: a@example.org\n" + text},
		"Mail.msf":                          {"Mail": mboxLine1 + text},
	} {
		files := map[string]string{"other/cur/2.a:2,": text}
		for path, content := range folder {
			files["faulty/"+path] = content
		}
		files["faulty/"+name+"/x"] = "" // it is a directory
		messages, report, warnings := imported(t, files, Options{})
		if len(messages) != 1 || report.Complete() || !strings.Contains(strings.Join(warnings, "\n"), errNotRegular.Error()) {
			t.Errorf("%s: got the messages %q and the warnings %q", name, messages, warnings)
		}
	}
}
