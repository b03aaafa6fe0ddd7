package transfer

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestExportShortensLongNames(t *testing.T) {
	longest := strings.Repeat("a", maxFolderName-1)
	russian := strings.Repeat("Переписка по договору/", 5)
	tooLong := []string{longest + "a", russian + "1", russian + "2", strings.Repeat(".", 100)}
	tooLong = append(tooLong, longest+"plumless", longest+"buckeroo") // these have the same CRC-32
	fitting := []string{longest, shortenName(tooLong[0], nil)}
	s := newMemStore(t)
	for _, name := range append(fitting, tooLong...) {
		s.mustCreate(name).add(1, "Subject: "+name+"\r\n\r\n", someDay)
		s.subs[name] = true
	}
	folder := filepath.Join(t.TempDir(), "export")
	warnings := 0
	if _, err := Export(t.Context(), s, folder, nil, Watcher{Warn: func(string) { warnings++ }}); err != nil {
		t.Fatal(err)
	}
	if warnings != len(tooLong) {
		t.Errorf("got %d warnings, want %d", warnings, len(tooLong))
	}
	back := newMemStore(t)
	got, _, err := importFrom(t, back, t.TempDir(), folder, Options{})
	if err != nil || got.Messages != len(fitting)+len(tooLong) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for _, b := range back.boxes[1:] {
		if len(b.messages) != 1 || !back.subs[b.Name] {
			t.Errorf("%s has %d messages; subscribed: %t", b.Name, len(b.messages), back.subs[b.Name])
		}
	}
	for _, name := range fitting {
		if got := back.named(name).bodies()[0]; got != "Subject: "+name+"\r\n\r\n" {
			t.Errorf("%s has %q", name, got)
		}
	}
}
