package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// TestDamagedLog damages the log that a crash has left. The store must repair it if that is safe,
// report a loss if it can prove one, and never reuse a UID.
func TestDamagedLog(t *testing.T) {
	t.Parallel()
	const count = 20
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	noError(t, s.Close())
	s = open(t, s.o)
	addLarge(t, s, inbox, 1, count)
	database, err := os.ReadFile(s.path)
	noError(t, err)
	log, err := os.ReadFile(s.path + "-wal")
	noError(t, err)
	const frame = frameHeaderSize + pageSize
	frames := (len(bytes.TrimRight(log, "\x00")) - logHeaderSize + frame - 1) / frame
	early := logHeaderSize + frames/4*frame
	last := logHeaderSize + (frames-1)*frame
	superseded := early // each delivery writes the row of the mailbox again
	for logFrame(log[superseded:]).page() != uint32(rootPage(t, s, "mailboxes")) {
		superseded += frame
	}

	for name, c := range map[string]struct {
		spoil          func(log []byte)
		lost, reported bool
	}{
		"intact":          {spoil: func([]byte) {}},
		"page":            {spoil: func(log []byte) { log[early+100] ^= 1 }},
		"page number":     {spoil: func(log []byte) { log[early] ^= 1 }},
		"salt":            {spoil: func(log []byte) { log[early+9] ^= 1 }},
		"checksum":        {spoil: func(log []byte) { log[early+16] ^= 1 }},
		"header":          {spoil: func(log []byte) { log[16] ^= 1 }},
		"last commit":     {spoil: func(log []byte) { log[last+100] ^= 1 }},
		"superseded page": {spoil: func(log []byte) { copy(log[superseded+100:], "garbage") }},
		"several frames":  {spoil: func(log []byte) { clear(log[early:][:4096]) }, lost: true, reported: true},
		"first block":     {spoil: func(log []byte) { clear(log[:4096]) }, lost: true, reported: true},
		"torn commit":     {spoil: func(log []byte) { copy(log[last+100:], "garbage") }, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: t.TempDir(), Reserve: 3 << 20}
			spoilt := bytes.Clone(log)
			c.spoil(spoilt)
			noError(t, os.WriteFile(filepath.Join(o.Dir, databaseName), database, 0o600))
			noError(t, os.WriteFile(filepath.Join(o.Dir, databaseName+"-wal"), spoilt, 0o600))
			noError(t, open(t, o).Close())
			s := open(t, o) // the report outlasts a restart
			if lost := len(messages(t, s, inbox)) < count; lost != c.lost {
				t.Errorf("messages are lost: %v", lost)
			}
			if uid := add(t, s, inbox, mail(99, 100)); uid <= count || !c.lost && uid != count+1 {
				t.Errorf("the next UID is %d", uid)
			}
			found := check(t, s, false)
			if len(found) > 0 != c.reported || len(s.DamagedLogs()) > 0 != c.reported {
				t.Errorf("check: %+v; logs: %q", found, s.DamagedLogs())
			}
		})
	}
}
