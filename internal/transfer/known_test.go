package transfer

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func (b *memBox) bodies() (list []string) {
	for _, m := range b.messages {
		list = append(list, m.body)
	}
	return list
}

// TestFileNameUsedAgain: MH gives the number of a deleted message to a new one, and a second export
// uses names such as 1.eml again. The new messages are imported, and the others are not doubled,
// even under other names.
func TestFileNameUsedAgain(t *testing.T) {
	for _, names := range [][3]string{{"1", "2", "3"}, {"1.eml", "2.eml", "3.eml"}, {"cur/1:2,", "cur/2:2,", "cur/2:2,S"}} {
		s, journals, folder := newMemStore(t), t.TempDir(), t.TempDir()
		steps := []struct {
			files map[string]string
			want  Result
		}{
			{map[string]string{names[0]: emlText + "old\n\n", names[1]: emlText + "two\n\n"}, Result{Folders: 1, Messages: 2}},
			{map[string]string{names[0]: emlText + "new\n\n", names[2]: emlText + "two\n\n"}, Result{Folders: 1, Messages: 1, Known: 1}},
		}
		for _, step := range steps {
			if err := os.RemoveAll(folder); err != nil {
				t.Fatal(err)
			}
			writeFiles(t, folder, step.files)
			if got, warnings, err := importFrom(t, s, journals, folder, Options{}); err != nil || got != step.want || len(warnings) > 0 {
				t.Errorf("%s: %+v, want %+v; %q %v", names, got, step.want, warnings, err)
			}
		}
	}
}

// TestMessagesHere: messages that the mailbox has already are not doubled if they come from another
// directory or from an export. Of several identical messages, the missing ones are imported. A message
// that the user deletes afterwards stays deleted.
func TestMessagesHere(t *testing.T) {
	s, journals := newMemStore(t), t.TempDir()
	first := map[string]string{"1.eml": "Subject: a\n\n", "2.eml": "Subject: b\n\n", "3.eml": "Subject: b\n\n"}
	folder := t.TempDir()
	writeFiles(t, folder, first)
	if _, _, err := importFrom(t, s, journals, folder, Options{}); err != nil {
		t.Fatal(err)
	}
	exported := filepath.Join(t.TempDir(), "export")
	if _, err := Export(t.Context(), s, exported, nil, Watcher{}); err != nil {
		t.Fatal(err)
	}
	inbox := s.named("INBOX")
	inbox.messages = inbox.messages[:2] // a and one b are left
	for _, want := range []Result{{Folders: 1, Messages: 1, Known: 2}, {Folders: 1, Known: 3}} {
		if got, _, err := importFrom(t, s, journals, exported, Options{}); err != nil || got != want {
			t.Errorf("%+v, want %+v, %v", got, want, err)
		}
		if got, want := inbox.bodies(), []string{"Subject: a\r\n\r\n", "Subject: b\r\n\r\n", "Subject: b\r\n\r\n"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	inbox.messages = inbox.messages[1:]
	if got, _, err := importFrom(t, s, journals, exported, Options{}); err != nil || got.Known != 3 {
		t.Errorf("after the user has deleted a message: %+v %v", got, err)
	}
}

// TestEarlierJournal: earlier releases recorded the names of files. Their messages are known, but
// not another message in a file of the same name.
func TestEarlierJournal(t *testing.T) {
	s, journals, folder := newMemStore(t), t.TempDir(), t.TempDir()
	writeFiles(t, folder, map[string]string{"1": emlText + "old\n\n", "2": emlText + "another\n\n"})
	j, err := OpenJournal(journals, s.account, folder, false)
	if err != nil {
		t.Fatal(err)
	}
	box := s.named("INBOX").ID
	const date = 1420167845
	in := intent{Box: box.String(), Next: 1, Items: []intentEntry{{Key: "1", Size: int64(len(emlText) + 8), Received: date}, {Key: "2", Size: int64(len(emlText) + 8), Received: date}}}
	for _, err := range []error{j.intend(t.Context(), in), j.finish(box, in, true), j.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got, _, err := importFrom(t, s, journals, folder, Options{}); err != nil || got.Messages != 1 || got.Known != 1 {
		t.Errorf("%+v %v", got, err)
	}
}
